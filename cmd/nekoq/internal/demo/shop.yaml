# What the shop's services expect to exist. Any server takes it: nekoq apply -f shop.yaml
set: demo

areas:
  - {name: eu, description: Shops in Europe}

config:
  - name: default/shop/settings.yaml
    comment: Open the shop
    content: |
      # The shop applies a change as soon as you publish it.
      visits_per_minute: 90 # 0 to 600
      payment_failure_percent: 4
      payment_latency_ms: 60
      export_format: csv # csv or json
  - {name: default/shop/currency, content: USD, comment: Open the shop}
  - {name: eu/shop/currency, content: EUR, comment: Prepare the launch in Europe}

generators:
  - {name: order-numbers, kind: sequence}
  - {name: payments, kind: ulid}

topics:
  - {name: paid-orders, keep_messages: 100, description: Paid orders}
  - {name: large-orders, keep_messages: 100, description: Orders of 100 or more}
  - {name: alerts, keep_messages: 100, description: Notifications of the alert rules}

# These limits bound a queue that stays paused for days.
x-bounded: &bounded {max_messages: 10000, when_full: drop_oldest, dead_max_messages: 10}

queues:
  - {<<: *bounded, name: receipts, description: Receipts to send}
  - {<<: *bounded, name: shipping, description: Parcels to pack, groups: [packers]}
  - {<<: *bounded, name: analytics, description: Input of the pipeline large-orders}
  - {<<: *bounded, name: reviews, description: Orders to check for fraud}
  - {<<: *bounded, name: on-call, description: Alerts for the back office}

bindings:
  - {topic: paid-orders, key: order.paid, queue: receipts}
  - {topic: paid-orders, key: order.paid, queue: shipping}
  - {topic: paid-orders, key: order.*, queue: analytics}
  - {topic: large-orders, queue: reviews}
  - {topic: alerts, queue: on-call}

pipelines:
  - name: large-orders
    source: {queue: analytics}
    steps:
      - filter: {data: {total: [{numeric: [">=", 100]}]}}
      - template: {order: $.data.id, customer: $.data.customer, total: $.data.total}
    sink: {topic: large-orders}

jobs:
  - name: restock
    description: Refill the shelves
    schedule: {cron: "* * * * *"}
    target: {worker: {queue: back-office}}
  - name: export-stock
    description: Export the stock for accounting
    after: [{job: restock}]
    target: {worker: {queue: back-office}}
  - name: check-storefront
    description: Check that visitors see the products
    schedule: {every: 20s}
    target: {worker: {queue: back-office}}

alerts:
  - {name: unsent-receipts, on: dead_letters, target: receipts, topic: alerts}
  - {name: shipping-backlog, on: backlog, target: shipping, above: 20, topic: alerts}
  - {name: payment-errors, on: error_rate, target: payments, above: 0.2, window: 1m, topic: alerts}

# A subject for the portal's permission check. Without a password, the user cannot log in.
roles:
  - {name: stock-keeper, description: Corrects the stock, rules: ["allow read,write key/shop/stock/*"]}
users:
  - {name: mika, roles: [stock-keeper]}
