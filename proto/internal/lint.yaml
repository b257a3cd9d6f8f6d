# buf's configuration for scripts/lint-protos, with paths from the folder above. It also covers the protocol between nodes.
version: v2
modules:
  - path: .
    excludes: [details]
lint:
  use: [STANDARD]
  ignore_only:
    # The folder `omma` is for the files that users copy.
    PACKAGE_DIRECTORY_MATCH: [internal]
    # Append and StreamAppend carry the same messages: one conversion serves both.
    RPC_REQUEST_RESPONSE_UNIQUE: [internal/raft_service.proto]
    RPC_REQUEST_STANDARD_NAME: [internal/raft_service.proto]
    RPC_RESPONSE_STANDARD_NAME: [internal/raft_service.proto]
