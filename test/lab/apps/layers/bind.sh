# The name server for the tests of examples/claim-address.
packages bind9
programs /usr/sbin/named
