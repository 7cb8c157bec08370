# Turns each change of an order of 100 or more into a short message. See docs/build/pipelines.md.
name: large-orders
source: {topic: shop-orders}
steps:
  - filter: {data: {after: {amount: [{numeric: [">=", 100]}]}}}
  - template: {order: $.data.after.id, text: "Order of ${$.data.after.customer}"}
sink: {topic: large-orders}
