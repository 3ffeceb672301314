# All pods without a CPU request together have a tenth of the operator's weight, and a fiftieth of that of a backup. On a busy
# machine such members stall for longer than their election timeout.
apiVersion: v1
kind: LimitRange
metadata: { name: cpu-requests }
spec:
  limits:
    - type: Container
      defaultRequest: { cpu: 20m }
