# shellcheck shell=bash disable=SC2154
# Installs a node without systemd, and one without ssh.

synod init example --node 10.1.0.1,us-east-1
use_credentials example
use_machines 10.1.0.1

install_binary 10.1.0.1
in_background() { on 10.1.0.1 "$* >node.log 2>&1 & echo \$! >pid"; }
follow docs/reference/behaviour/installation.md 'tar -c example/n1' 'synod start' 'in_background synod start'
synod bootstrap
etcdctl put hello world
on 10.1.0.1 test -d example/n1/data
on 10.1.0.1 kill -KILL "$(on 10.1.0.1 cat pid)"
on 10.1.0.1 'rm -r /usr/bin/synod /usr/lib/synod /usr/lib/systemd/system/synod* /etc/synod example'

rm -r example
synod init example --node 10.1.0.1,us-east-1
deploy/package/build "$(command -v synod)" packages
scp -r packages/synod_*.deb example root@10.1.0.1:/root/
follow_on 10.1.0.1 docs/reference/behaviour/installation.md 'apt-get install' amd64 "$(dpkg --print-architecture)"
synod bootstrap
equals '' value hello
etcdctl put hello world
on 10.1.0.1 test -d /var/lib/synod/node
