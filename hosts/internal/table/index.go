package table

import (
	"strings"

	"github.com/tidwall/btree"

	"nekoq/hosts/api"
	"nekoq/services/state"
)

const (
	indexHosts = "hosts"
	// maxJournal is the length at which a Journal starts over.
	maxJournal = 4 * api.MaxHosts
)

// Journal lists the hosts whose row, pins or reports were written, so that a reader can update what it has
// derived from an earlier view. It starts over when a release is written, which may concern any host.
type Journal struct {
	epoch *byte    // replaced when it starts over
	hosts []string // only appended to, so views share it
}

// JournalOf returns the journal up to a view.
func JournalOf(v *state.View) Journal { return v.Frozen(indexHosts).(Journal) }

// Since returns the hosts that may have changed since an earlier journal, or false if any host may have.
func (j Journal) Since(earlier Journal) (hosts []string, ok bool) {
	if j.epoch != earlier.epoch || len(j.hosts) < len(earlier.hosts) {
		return nil, false
	}
	return j.hosts[len(earlier.hosts):], true
}

// hostIndex is a state.Index that counts the hosts for appliers, and keeps the Journal for views.
type hostIndex struct {
	names   *btree.Set[string]
	journal Journal
}

func (x *hostIndex) Rebuild(r state.Reader) {
	x.names = &btree.Set[string]{}
	x.journal = Journal{epoch: new(byte)}
	state.FeedIndex(x, r, Hosts)
}

func (x *hostIndex) Change(t state.TableID, key, value []byte) {
	host, rest, _ := strings.Cut(string(key), "\x00")
	switch {
	case t == AppPins:
		host = rest
	case t == Hosts && value == nil:
		x.names.Delete(host)
	case t == Hosts:
		x.names.Insert(host)
	}

	if t == AppReleases || len(x.journal.hosts) == maxJournal {
		x.journal = Journal{epoch: new(byte)}
		return
	}
	x.journal.hosts = append(x.journal.hosts, host)
}

func (x *hostIndex) Freeze() any { return x.journal }

// Save leaves the journal alone: a surplus entry only causes a read.
func (x *hostIndex) Save() func() {
	names := x.names.Copy()
	return func() { x.names = names }
}
