# Publishes the rows of a PostgreSQL table, and then their changes. See docs/build/pipelines.md.
name: shop-orders
source:
  postgres:
    url: {secret: default/shop/db.url}
    tables: [public.orders]
sink: {topic: shop-orders}
