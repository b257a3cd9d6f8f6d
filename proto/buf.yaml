# The public API: all that `buf generate proto` sees.
version: v2
modules:
  - path: .
    excludes: [details, internal]
lint:
  use: [STANDARD]
breaking:
  use: [FILE]
