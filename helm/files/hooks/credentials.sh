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

# METHOD URL [FLAGS]: calls the Kubernetes API. Prints the status and writes the answer to ./answer.
call() {
    method=$1 url=$2
    shift 2
    curl --silent --show-error --max-time 30 --retry 5 --retry-all-errors --cacert "$account/ca.crt" \
        --header "Authorization: Bearer $(cat "$account/token")" --header 'Content-Type: application/json' \
        --request "$method" --output answer --write-out '%{http_code}' "$@" "$url"
}

# SECRET: whether the secret exists. Writes it to ./answer.
present() {
    status=$(call GET "$api/$1")
    case $status in
        200) return 0 ;;
        404) return 1 ;;
        *) echo "cannot read secret $1: status $status: $(cat answer)" >&2; exit 1 ;;
    esac
}

# SECRET TYPE KEY=FILE…: creates the secret, unless somebody else has created it meanwhile.
# shellcheck disable=SC2153
store() {
    name=$1 type=$2
    shift 2
    data='{}'
    for pair in "$@"; do
        data=$(printf '%s' "$data" | jq --arg key "${pair%%=*}" --rawfile value "${pair#*=}" \
            '.[$key] = ($value | @base64)')
    done
    printf '%s' "$data" | jq --arg name "$name" --arg type "$type" --arg of "$NAME" '{
        apiVersion: "v1", kind: "Secret", type: $type, data: .,
        metadata: {name: $name, labels: {"app.kubernetes.io/name": "omma", "app.kubernetes.io/part-of": $of}}
    }' > secret.json
    status=$(call POST "$api" --data-binary @secret.json)
    case $status in
        201) echo "created secret $name" ;;
        409) echo "somebody else has created secret $name" ;;
        *) echo "cannot create secret $name: status $status: $(cat answer)" >&2; exit 1 ;;
    esac
}

new_key() {
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"
}

# Writes the authority, which it creates if needed, to ca.crt and ca.key.
authority() {
    if ! present "$NAME-tls-ca"; then
        new_key ca.key
        printf '[req]\ndistinguished_name = dn\n[dn]\n[ca]\nbasicConstraints = critical, CA:TRUE, pathlen:0\n%s\n' \
            'keyUsage = critical, keyCertSign, cRLSign' > ca.cnf
        openssl req -x509 -new -key ca.key -sha256 -days "$days" -subj '/CN=Omma authority' -config ca.cnf \
            -extensions ca -out ca.crt
        store "$NAME-tls-ca" Opaque ca.crt=ca.crt ca.key=ca.key
        present "$NAME-tls-ca"
    fi
    jq -j '.data["ca.crt"] | @base64d' answer > ca.crt
    jq -j '.data["ca.key"] | @base64d' answer > ca.key
}

# PART URI NAMES…: creates the certificate for PART (public, coordinator, shard or encoder). The URI names the kind of a peer.
certificate() {
    part=$1 uri=$2
    shift 2
    secret=$NAME-tls-$part
    if present "$secret"; then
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
    openssl req -new -key tls.key -subj "/CN=Omma $part" -out leaf.csr
    openssl x509 -req -in leaf.csr -CA ca.crt -CAkey ca.key -set_serial "0x$(openssl rand -hex 16)" -sha256 \
        -days "$days" -extfile leaf.cnf -out tls.crt 2> /dev/null
    store "$secret" kubernetes.io/tls tls.crt=tls.crt tls.key=tls.key ca.crt=ca.crt
}

if [ "$MAKE_TLS" = true ]; then
    authority
    # The names are separated by spaces. `set -f` keeps the shell from expanding the star in *.example.com.
    set -f
    # shellcheck disable=SC2086
    certificate public '' $PUBLIC_NAMES
    # shellcheck disable=SC2086
    certificate coordinator URI:omma://coordinator $COORDINATOR_NAMES
    # shellcheck disable=SC2086
    certificate shard URI:omma://shard $SHARD_NAMES
    certificate encoder URI:omma://encoder
    set +f
fi

# `keys` is the file with hashed keys for the coordinators. `admin` is a key for the chart's own pods and the first user,
# and `reader` one for those who only search.
if [ "$MAKE_KEYS" = true ]; then
    if present "$NAME-api-keys"; then
        echo "secret $NAME-api-keys exists"
    else
        omma --json keys new admin --roles read,write,admin --collections '*' > admin.json
        omma --json keys new reader --roles read --collections '*' > reader.json
        jq -r .line admin.json reader.json > "keys"
        jq -j .key admin.json > "admin"
        jq -j .key reader.json > "reader"
        store "$NAME-api-keys" Opaque keys=keys admin=admin reader=reader
    fi
fi
