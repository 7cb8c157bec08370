generators:
  - {name: orders, kind: sequence}

queues:
  # An order whose receipt cannot be sent becomes a dead letter after 22 minutes.
  - name: orders
    back_off: [1m, 5m, 16m]
    max_deliveries: 4

jobs:
  - name: sales-report
    schedule: {cron: "0 7 * * *"}
    concurrency: allow
    target: {worker: {queue: reports}}
