# A recipe for apps/build-layer. It reduces the lab's Debian to the packages of the official image, and runs the commands
# in INSTALL. The result has no package sources, so the same commands succeed in it again without the internet.

apt-mark auto '.*' >/dev/null
SUDO_FORCE_REMOVE=yes apt-get -qq autoremove --purge -oAPT::AutoRemove::{Recommends,Suggests}Important=false
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/lab
sh -ec "$INSTALL"
apt-get clean
rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/* /usr/share/{doc,locale,man}/*
cp -a /bin /etc /home /lib* /opt /root /run /sbin /srv /tmp /usr /var /layer
