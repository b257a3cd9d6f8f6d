# The recommended models of common/src/models.rs, with the MiB of memory that a shard node of up to eight cores reserves for
# each precision (`Footprint::peak` in shard/encoder), and the megabytes of their files.
siglip2: {int8: 740, float: 2027, megabytes: 1535}
siglip2-160: {int8: 740, float: 2027, megabytes: 1535}
clip-b32: {int8: 390, float: 1362, megabytes: 607}
dinov2-small: {int8: 112, float: 301, megabytes: 88}
