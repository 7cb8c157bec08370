queues: [{name: mail, back_off: [1m, 5m, 16m]}]
