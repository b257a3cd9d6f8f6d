#!/bin/sh
# Creates missing secrets of a release: a certificate authority, its certificates, and API keys. Existing secrets are
# kept. To replace one, delete it and run `helm upgrade`.
#
# Environment: NAMESPACE and NAME, MAKE_TLS and MAKE_KEYS (true or false), and the names in the certificates, separated by
# spaces: PUBLIC_NAMES, COORDINATOR_NAMES, SHARD_NAMES.
set -eu
umask 077
cd "${WORK:-/tmp}"
api=https://kubernetes.default.svc/api/v1/namespaces/$NAMESPACE/secrets
account=/var/run/secrets/kubernetes.io/serviceaccount
days=3650

# api_request METHOD URL [FLAGS]: calls the Kubernetes API, prints the HTTP status, and writes the body to ./response.
api_request() {
    method=$1 url=$2
    shift 2
    curl --silent --show-error --max-time 30 --retry 5 --retry-all-errors --cacert "$account/ca.crt" \
        --header "Authorization: Bearer $(cat "$account/token")" --header 'Content-Type: application/json' \
        --request "$method" --output response --write-out '%{http_code}' "$@" "$url"
}

# fetch_secret NAME: writes the Secret to ./response. Returns 1 if it does not exist.
fetch_secret() {
    status=$(api_request GET "$api/$1")
    case $status in
        200) return 0 ;;
        404) return 1 ;;
        *) echo "cannot read secret $1: status $status: $(cat response)" >&2; exit 1 ;;
    esac
}

# create_secret NAME TYPE KEY=FILE…: creates the Secret, unless it was created concurrently.
# shellcheck disable=SC2153
create_secret() {
    name=$1 type=$2
    shift 2
    data='{}'
    for pair in "$@"; do
        data=$(printf '%s' "$data" | jq --arg key "${pair%%=*}" --rawfile value "${pair#*=}" \
            '.[$key] = ($value | @base64)')
    done
    printf '%s' "$data" | jq --arg name "$name" --arg type "$type" --arg release "$NAME" '{
        apiVersion: "v1", kind: "Secret", type: $type, data: .,
        metadata: {name: $name, labels: {"app.kubernetes.io/name": "omma", "app.kubernetes.io/part-of": $release}}
    }' > secret.json
    status=$(api_request POST "$api" --data-binary @secret.json)
    case $status in
        201) echo "created secret $name" ;;
        409) echo "secret $name was created concurrently" ;;
        *) echo "cannot create secret $name: status $status: $(cat response)" >&2; exit 1 ;;
    esac
}

new_key() {
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"
}

# Creates the certificate authority if needed, and writes it to ca.crt and ca.key.
ensure_ca() {
    if ! fetch_secret "$NAME-tls-ca"; then
        new_key ca.key
        printf '[req]\ndistinguished_name = dn\n[dn]\n[ca]\nbasicConstraints = critical, CA:TRUE, pathlen:0\n%s\n' \
            'keyUsage = critical, keyCertSign, cRLSign' > ca.cnf
        openssl req -x509 -new -key ca.key -sha256 -days "$days" -subj '/CN=Omma authority' -config ca.cnf \
            -extensions ca -out ca.crt
        create_secret "$NAME-tls-ca" Opaque ca.crt=ca.crt ca.key=ca.key
        fetch_secret "$NAME-tls-ca"
    fi
    jq -j '.data["ca.crt"] | @base64d' response > ca.crt
    jq -j '.data["ca.key"] | @base64d' response > ca.key
}

# ensure_certificate COMPONENT URI DNS_NAME…: creates the certificate for public, coordinator, shard or encoder, unless
# it exists. The URI identifies the role of a peer.
ensure_certificate() {
    component=$1 uri=$2
    shift 2
    secret=$NAME-tls-$component
    if fetch_secret "$secret"; then
        echo "secret $secret exists"
        return
    fi
    names=$uri
    for name in "$@"; do
        names=${names:+$names,}DNS:$name
    done
    new_key tls.key
    printf 'subjectAltName = %s\nkeyUsage = critical, digitalSignature\nextendedKeyUsage = %s\nbasicConstraints = %s\n' \
        "$names" 'serverAuth, clientAuth' 'critical, CA:FALSE' > leaf.cnf
    openssl req -new -key tls.key -subj "/CN=Omma $component" -out leaf.csr
    openssl x509 -req -in leaf.csr -CA ca.crt -CAkey ca.key -set_serial "0x$(openssl rand -hex 16)" -sha256 \
        -days "$days" -extfile leaf.cnf -out tls.crt 2> /dev/null
    create_secret "$secret" kubernetes.io/tls tls.crt=tls.crt tls.key=tls.key ca.crt=ca.crt
}

if [ "$MAKE_TLS" = true ]; then
    ensure_ca
    # The names are separated by spaces. `set -f` keeps the shell from expanding the star in *.example.com.
    set -f
    # shellcheck disable=SC2086
    ensure_certificate public '' $PUBLIC_NAMES
    # shellcheck disable=SC2086
    ensure_certificate coordinator URI:omma://coordinator $COORDINATOR_NAMES
    # shellcheck disable=SC2086
    ensure_certificate shard URI:omma://shard $SHARD_NAMES
    ensure_certificate encoder URI:omma://encoder
    set +f
fi

# `keys` holds the hashed keys for the coordinators. `admin` is the key for the chart's hooks and the first user,
# `reader` is a read-only key, and `backup` is the key for scheduled backups.
if [ "$MAKE_KEYS" = true ]; then
    if fetch_secret "$NAME-api-keys"; then
        echo "secret $NAME-api-keys exists"
    else
        omma --json keys new admin --roles read,write,admin --collections '*' > admin.json
        omma --json keys new reader --roles read --collections '*' > reader.json
        omma --json keys new backup --roles backup --collections '*' > backup.json
        jq -r .line admin.json reader.json backup.json > "keys"
        jq -j .key admin.json > "admin"
        jq -j .key reader.json > "reader"
        jq -j .key backup.json > "backup"
        create_secret "$NAME-api-keys" Opaque keys=keys admin=admin reader=reader backup=backup
    fi
fi
