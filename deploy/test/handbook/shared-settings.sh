# shellcheck shell=bash
# Installs two nodes from one settings file, renews their certificates, and enables TLS and a token through node.env.

# These two nodes form both quorums.
install_second() { deploy/systemd/install deploy/synod.toml certs 2 use1-b us-east-1 10.1.0.2; }

follow docs/reference/behaviour/installation.md 'deploy/synod.toml certs 1'
install_second
for machine in 10.1.0.1 10.1.0.2; do
    ssh -n root@$machine "echo SYNOD_BOOTSTRAP=true >>/etc/synod/node.env && systemctl enable --now synod"
done
until etcdctl --endpoints 10.1.0.2:2379 put hello world; do sleep 1; done

openssl rand -hex 32 >admin.token
for machine in 10.1.0.1 10.1.0.2; do
    ssh -n root@$machine "synod drain --force; systemctl stop synod"
    scp admin.token root@$machine:/etc/synod/certificates/admin.token
    ssh -n root@$machine "printf '%s\n' >>/etc/synod/node.env \
        SYNOD_ADMIN_TOKEN_FILE=/etc/synod/certificates/admin.token \
        SYNOD_{CLIENT,HTTP}_TLS_CERT_FILE=/etc/synod/certificates/node.pem \
        SYNOD_{CLIENT,HTTP}_TLS_KEY_FILE=/etc/synod/certificates/node.key"
done
synod certs renew --dir certs
deploy/systemd/install deploy/synod.toml certs 1 use1-a us-east-1 10.1.0.1
install_second
for machine in 10.1.0.1 10.1.0.2; do ssh -n root@$machine systemctl start synod; done
until etcdctl --endpoints https://10.1.0.2:2379 --cacert certs/ca.pem get hello | grep world; do sleep 1; done
synod log-level info --endpoints https://10.1.0.2:7480 --cacert certs/ca.pem --token-file admin.token
