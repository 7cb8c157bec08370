package nats

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
)

// A freeze does not stop schedules. The copy has the same ones and fires them itself, so a cut-over disregards
// what they have done on either side since the copy was made.

// planSchedules reports whether it may. A stream that follows this one could have a position among the
// source's firings, and would then skip other messages in NekoQ.
func (p planner) planSchedules(c *server.StreamConfig) bool {
	if !c.AllowMsgSchedules {
		return false
	}
	p.report.Change("stream", c.Name, "its schedules fire on both sides until the source stops")

	isOrigin := func(from *server.StreamSource) bool { return from != nil && from.Name == c.Name && !isExternal(from) }
	for _, name := range sortedKeys(p.streams) {
		if other := &p.streams[name].Config; isOrigin(other.Mirror) || slices.ContainsFunc(other.Sources, isOrigin) {
			p.report.Change("stream", c.Name, "stream %q follows it, so a schedule that fires during the pause fails the cut-over; choose a time when none is due", name)
			return false
		}
	}
	return p.run.Mode == migrate.CutOver
}

// firings is what the schedules of one side have done since the copy was made.
type firings struct {
	sequences map[uint64]string // with the subject of their schedule
	schedules map[string]bool   // also those that have not fired
	subjects  map[string]bool   // of the schedules and their targets
	first     uint64            // the stream's limits may have made room before this sequence
}

func readFirings(m move, snap *snapshot) (firings, error) {
	f := firings{sequences: map[uint64]string{}, schedules: map[string]bool{}, subjects: map[string]bool{}}
	if !m.mayFire {
		return f, nil
	}
	r, err := snap.open()
	if err != nil {
		return f, err
	}

	err = r.EachMessage(func(msg *natsserver.Entry) error {
		header, _ := nats.DecodeHeadersMsg(msg.Header) // a message may have none
		if schedule := header.Get(server.JSScheduler); schedule != "" && msg.Sequence > m.record.Last {
			f.sequences[msg.Sequence] = schedule
			f.schedules[schedule] = true
			f.subjects[schedule] = true
			f.subjects[msg.Subject] = true
		} else if header.Get(server.JSSchedulePattern) != "" {
			f.schedules[msg.Subject] = true
		}
		return nil
	})
	if len(f.sequences) > 0 && (m.Config.MaxMsgs > 0 || m.Config.MaxBytes > 0) {
		f.first = r.State.FirstSeq
	}
	return f, err
}

// mayHaveRemoved allows for a finished schedule, a rollup and the stream's limits.
func (f firings) mayHaveRemoved(msg *natsserver.Entry) bool {
	return f.subjects[msg.Subject] || msg.Sequence < f.first
}
