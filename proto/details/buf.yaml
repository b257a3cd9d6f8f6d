# A module of its own, for `buf generate proto/details`.
version: v2
