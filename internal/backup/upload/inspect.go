package upload

import (
	"bytes"
	"context"
	"hash/maphash"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// One check reads at most this much of each kind of object, and leaves the rest to later ones.
const (
	maxReads     = 128
	maxReadBytes = 64 << 20
)

// readBudget counts the reads of one kind of object in one check.
type readBudget struct {
	reads int
	bytes int64
}

// take reports whether an object may be read. The first one may have any size.
func (b *readBudget) take(size int64) bool {
	if b.reads >= maxReads || b.bytes >= maxReadBytes {
		return false
	}
	b.reads++
	b.bytes += size
	return true
}

// fingerprint identifies one version of an object by what a listing says of it.
type fingerprint uint64

var fingerprintSeed = maphash.MakeSeed()

func fingerprintOf(object objectstore.Object) fingerprint {
	type version struct {
		name           string
		size, modified int64
	}
	return fingerprint(maphash.Comparable(fingerprintSeed, version{object.Name, object.Size, object.Modified.UnixNano()}))
}

// verdict is what reading an object has shown. The zero verdict is that of an intact object of this history.
type verdict struct {
	fault     error // why it cannot be used
	keys      int   // how many cluster keys this node had when it found the fault
	isForeign bool  // it is of another history
}

// inspector reads objects for one check.
type inspector struct {
	*term
	segments, fulls, files readBudget

	pages        int       // listed so far
	foundForeign bool      // among the objects that were judged in this check
	mentions     []mention // by the segments that were read
}

// mention says which full backup was the newest when a segment was stored.
type mention struct {
	base string
	last uint64 // of the segment
}

// verdictOf turns the result of a read into a verdict. It returns any error that says nothing about the object.
func (t *term) verdictOf(err error) (verdict, error) {
	switch {
	case isUnusable(err):
		return verdict{fault: err, keys: len(t.Keys.Keys())}, nil
	case errs.Has(err, errs.VersionTooOld): // a newer binary restores it
		return verdict{}, nil
	default:
		return verdict{}, err
	}
}

// mayHeal reports whether an unusable object may have become usable without a change of its own.
func (in *inspector) mayHeal(v verdict) bool {
	hasNewKey := v.keys != len(in.Keys.Keys())
	return errs.Has(v.fault, errs.NotFound) || (errs.Has(v.fault, errs.FailedPrecond) && hasNewKey)
}

// isAhead reports whether an index is beyond this cluster's log.
func (in *inspector) isAhead(ctx context.Context, index uint64) (bool, error) {
	if applied, _ := in.Machine.Applied(); index <= applied {
		return false, nil
	}
	if err := in.confirmLeadership(ctx); err != nil {
		return false, err
	}
	applied, _ := in.Machine.Applied()
	return index > applied, nil
}

// confirmLeadership keeps a deposed leader from taking the objects of its successor for those of a copy.
func (in *inspector) confirmLeadership(ctx context.Context) error {
	if err := replica.WithView(ctx, in.Replica, replica.Linearizable, func(*state.View) error { return nil }); err != nil {
		return err
	}
	if !in.Replica.IsLeader() {
		return errs.New(errs.NoLeader, "node %s no longer leads", in.Replica.NodeID())
	}
	return nil
}

func (in *inspector) foreign() verdict {
	in.foundForeign = true
	return verdict{isForeign: true}
}

// readSegment judges a segment that is not ahead of this cluster's log.
func (in *inspector) readSegment(ctx context.Context, s backuprepo.Segment) (verdict, error) {
	content, err := in.repo.GetSegment(ctx, s)
	if err != nil {
		return in.verdictOf(err)
	}
	if in.contradicts(s, &content) {
		return in.foreign(), nil
	}
	in.mentions = append(in.mentions, mention{content.Base, s.Last})
	in.gaps.addStored(content.EventLogs)
	return verdict{}, nil
}

// contradicts reports whether a segment is known to be of another history. The segments of two leaders of one
// cluster may overlap, but they have the same entries.
func (t *term) contradicts(s backuprepo.Segment, content *backuprepo.Content) bool {
	if chain, known := t.Machine.ChainAt(s.Last); known && content.Chain != 0 {
		return chain != content.Chain
	}
	if t.Log == nil {
		return false
	}

	// A segment omits the entries of Raft itself, for which the log has no data.
	entries := content.Entries
	for index := s.First; index <= s.Last; index++ {
		var stored []byte
		if len(entries) > 0 && entries[0].Index == index {
			stored = entries[0].Data
			entries = entries[1:]
		}
		if _, data, err := t.Log.Entry(index); err == nil && !bytes.Equal(data, stored) {
			return true
		}
	}
	return false
}

// maxClockSkew is by how much the clocks of two nodes may differ.
const maxClockSkew = time.Minute

// isTakenInTerm reports whether a full backup was taken while this node led, so that no earlier leader can have taken it.
func (t *term) isTakenInTerm(m *api.Manifest) bool {
	if m.NodeID == t.Replica.NodeID() {
		return m.Taken.After(t.began)
	}
	return m.Taken.After(t.began.Add(maxClockSkew))
}
