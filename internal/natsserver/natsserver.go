// Package natsserver holds all that depends on the internals of the embedded nats-server: its private
// fields and methods (private.go, streams.go), its leaf node protocol (leaf.go), its directories and metadata files
// (files.go, meta.go, sources_file.go), its snapshots (copy.go, snapshot.go), the cost of skipped sequences (gap.go),
// and the form of its health errors and log lines (health.go, log.go). The tests check each assumption against the
// real server, so run them first after an upgrade.
//
// Only mq/broker and the migration from NATS import it. Client and Leaf are safe for concurrent use.
package natsserver

import "time"

// ConsumerWait is how long a work queue with one replica waits for its consumers before it begins to replicate.
const ConsumerWait = 10 * time.Second
