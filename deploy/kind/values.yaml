# Values with which `dev` and `try` install the chart: small enough for one machine.
coordinator:
  resources: {requests: {cpu: 100m}}
shard:
  resources: {requests: {cpu: 100m, memory: 512Mi}}
  persistence: {size: 5Gi}
  minReadySeconds: 5
  # There can be more shard pods than machines.
  antiAffinity: preferred
cli: {toolbox: true}
