# Values with which `try` installs the chart: small enough for one machine.
coordinator:
  resources: {requests: {cpu: 100m}}
shard:
  resources: {requests: {cpu: 100m, memory: 512Mi}}
  persistence: {size: 5Gi}
  minReadySeconds: 5
  # The test scales to more shard pods than there are machines.
  antiAffinity: preferred
backup: {existingClaim: backups}
cli: {toolbox: true}
