# buf's configuration for all files, including the protocol between nodes. Paths are relative to the folder above.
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
breaking:
  # Internal messages are stored on disk, and exchanged with older nodes during a rolling upgrade. Their encoding and
  # their RPCs must therefore stay, but fields may be renamed. buf does not compare the fields of a renamed message, so
  # messages and enums must keep their names.
  use: [WIRE, RPC_NO_DELETE, PACKAGE_SERVICE_NO_DELETE, PACKAGE_MESSAGE_NO_DELETE, PACKAGE_ENUM_NO_DELETE]
