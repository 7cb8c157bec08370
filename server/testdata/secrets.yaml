# Every field that takes a reference. The test sets the variables.
users:
  - {name: ann, password: {env: PASSWORD}}
topics: [{name: events}]
queues: [{name: work}]
config:
  - {name: default/shop/key, secret: true, content: {env: CONTENT}}
webhooks:
  - queue: work
    url: {env: HTTP_URL}
    secret: {env: SIGNING_KEY}
    previous_secret: {env: OLD_SIGNING_KEY}
    headers: {X-Shop: {env: HEADER}}
    disabled: true
alerts:
  - {name: backlog, on: backlog, target: work, url: {env: HTTP_URL}, secret: {env: SIGNING_KEY}}
services:
  - {name: shop, check: {type: http, target: {env: HTTP_URL}, headers: {Authorization: [{env: HEADER}], X-Shop: [{env: HEADER}]}}}
jobs:
  - {name: post, target: {http: {url: {env: HTTP_URL}, secret: {env: SIGNING_KEY}, headers: {Authorization: {env: HEADER}, X-Shop: {env: HEADER}}}}}
  - {name: publish, target: {message: {topic: events, headers: {Token: {env: HEADER}, Shop: {env: HEADER}}}}}
  - {name: dump, target: {command: {program: /bin/true, env: {DB_PASSWORD: {env: PASSWORD}, DSN: {env: DATABASE_URL}}}}}
pipelines:
  - name: post
    labels: {runtime: none}
    source: {kafka: {brokers: ["127.0.0.1:1"], topic: in, tls: true, sasl: {mechanism: plain, user: ann, password: {env: PASSWORD}}}}
    steps: [{plugin: {name: mask, secrets: {salt: {value: {env: CONTENT}}}}}]
    sink: {http: {url: {env: HTTP_URL}, secret: {env: SIGNING_KEY}, headers: {X-Shop: {env: HEADER}}}}
  - name: store
    labels: {runtime: none}
    source: {queue: work}
    sink: {postgres: {url: {env: DATABASE_URL}, table: events}}
