# Runs on all hosts at once, and prints the labels of those from which it gets a UDP packet. Arguments: the port, the
# timeout in seconds, its own label, and the other hosts. Like WireGuard, it sends from the port on which it listens, so a
# host's own firewall takes the packets for answers. A shell cannot do that, and every Debian and Ubuntu has this Perl.

use strict;
use IO::Select;
use IO::Socket::IP;
use Socket qw(AF_INET AF_INET6 SOCK_DGRAM getaddrinfo sockaddr_family);

my ($port, $timeout, $label, @hosts) = @ARGV;
my %sockets;
for my $family (AF_INET, AF_INET6) {
  my @v6 = $family == AF_INET6 ? (LocalHost => "::", V6Only => 1) : (LocalHost => "0.0.0.0");
  my $socket = IO::Socket::IP->new(@v6, LocalPort => $port, Type => SOCK_DGRAM, GetAddrInfoFlags => 0);
  $sockets{$family} = $socket if $socket;
}
exit 1 unless $sockets{AF_INET()};

my @peers = map { my (undef, @found) = getaddrinfo($_, $port, { socktype => SOCK_DGRAM }); @found } @hosts;
my $select = IO::Select->new(values %sockets);
my %heard;
for (1 .. $timeout * 10) {
  # The host that was heard last may have started after the previous packet.
  my $is_last = keys %heard >= @hosts;
  send($sockets{$_->{family}}, "davit $label", 0, $_->{addr}) for grep { $sockets{$_->{family}} } @peers;
  last if $is_last;
  select(undef, undef, undef, 0.1);
  for (1 .. 1000) {
    my ($socket) = $select->can_read(0) or last;
    my $sender = recv($socket, my $packet, 64, 0);
    # Like WireGuard, it also answers to where a packet came from.
    push @peers, { family => sockaddr_family($sender), addr => $sender } if $packet =~ /^davit (\d+)$/ && !$heard{$1}++;
  }
}
print "$_\n" for keys %heard;
