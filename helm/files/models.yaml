# The recommended models from common/src/models.rs. `int8`, `float` and `gpu` are the MiB of memory that a shard node
# with eight encoder workers reserves at most: on a CPU at that precision, or with a GPU (`Footprint` in shard/encoder).
# `megabytes` is the size of the files.
siglip2: {int8: 740, float: 2027, gpu: 2361, megabytes: 1535}
siglip2-160: {int8: 740, float: 2027, gpu: 2361, megabytes: 1535}
clip-b32: {int8: 410, float: 1362, gpu: 1675, megabytes: 607}
dinov2-small: {int8: 112, float: 301, gpu: 356, megabytes: 88}
owlvit: {int8: 910, float: 1367, gpu: 1710, megabytes: 615}
