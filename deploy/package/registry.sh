# shellcheck shell=bash
# A real registry for tests. The caller defines `fail`, and ends its jobs when it exits.

# start_registry HOST: serves HTTPS on that loopback address from the current directory, and makes clients trust it.
start_registry() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=registry \
        -addext subjectAltName=IP:127.0.0.1 -keyout registry.key -out registry.pem 2>/dev/null
    cat >registry.yaml <<END
version: 0.1
storage: {filesystem: {rootdirectory: $PWD/registry}}
http: {addr: "$1", tls: {certificate: $PWD/registry.pem, key: $PWD/registry.key}}
END
    timeout 30m docker-registry serve registry.yaml >registry.log 2>&1 &
    curl --silent --fail --retry 30 --retry-delay 1 --retry-connrefused --cacert registry.pem "https://$1/v2/" \
        >/dev/null || fail "the registry does not start: $(cat registry.log)"
    export SSL_CERT_FILE=$PWD/registry.pem
}
