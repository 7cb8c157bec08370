package api

import "time"

// MaxNamedStreams limits each list of StreamAges to its first entries.
const MaxNamedStreams = 1000

// StreamAges says to which time the JetStream streams return. Each comes from the newest full backup that has it.
type StreamAges struct {
	AsOf    time.Time     `json:"as_of,omitzero" doc:"Time of the full backup to which the streams return; absent if no backup has any."`
	Older   []OlderStream `json:"older,omitempty" doc:"Streams that return to an earlier full backup, because the later ones lack them; the first 1,000 by name."`
	Missing []string      `json:"missing,omitempty" doc:"Streams that existed, but that no full backup has; the first 1,000 by name."`
}

// OlderStream is a stream that is older than the others.
type OlderStream struct {
	Name string    `json:"name" doc:"Name of the stream."`
	AsOf time.Time `json:"as_of" doc:"Time of the full backup to which it returns."`
}
