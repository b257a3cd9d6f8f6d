# shellcheck shell=bash disable=SC2016
# Runs after the commands in docs/clients/grpc.md, in the same shell. Stubs that compile can still fail at runtime,
# so each one sends a request.
cp ~/omma/integration-tests/stubs/call.* ~/omma/client/go/go.{mod,sum} .
go mod edit -module stubs
npm install tsx@4.20.6
prints COLLECTION_NOT_FOUND 'go run call.go 127.0.0.1:7700 "$(cat retry.json)"'
prints COLLECTION_NOT_FOUND 'npx tsx call.ts 127.0.0.1:7700'
prints image_count 'PYTHONPATH=gen python call.py 127.0.0.1:7700 "$(cat retry.json)"'

# Check that buf only generates the public API, and that it has no other dependencies.
buf generate proto --output all
buf generate proto --path proto/omma/v1 --output chosen
diff -r all chosen

buf generate proto --template '{"version": "v2",
    "managed": {"enabled": true, "override": [{"file_option": "go_package_prefix", "value": "stubs/managed"}]},
    "plugins": [{"local": "protoc-gen-go", "out": "managed", "opt": "paths=source_relative"},
                {"local": "protoc-gen-go-grpc", "out": "managed", "opt": "paths=source_relative"}]}'
sed -i 's|stubs/gen/omma/ommav1|stubs/managed/omma/v1|' call.go
prints COLLECTION_NOT_FOUND 'go run call.go 127.0.0.1:7700 "$(cat retry.json)"'
