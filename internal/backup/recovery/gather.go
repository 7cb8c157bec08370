package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

// streamSet is the snapshots in a snapshotDir, as of a full backup. The zero streamSet has no backup.
type streamSet struct {
	base      string // the name of the newest usable full backup
	manifest  api.Manifest
	snapshots []Snapshot // some may be from older backups
}

// gathering collects the newest copy of each stream.
type gathering struct {
	reader *replayer
	dir    snapshotDir
	search *backuprepo.StreamSearch
	// partial has the streams whose copy lacks messages or consumers, while an older backup may have them intact.
	partial map[string]bool

	streamSet
	unusable error // why the first backup that was passed over cannot be used
}

// gatherStreams takes each stream from the newest of the bases that has it. It saves in dir what have lacks, and
// uses the snapshots of have even if the store has lost their backups.
func (r *replayer) gatherStreams(ctx context.Context, bases []backuprepo.Base, dir snapshotDir, have streamSet) (*gathering, error) {
	g := &gathering{reader: r, dir: dir, search: backuprepo.NewStreamSearch(), partial: map[string]bool{}}
	g.snapshots = []Snapshot{}

	listed := map[string]backuprepo.Base{}
	for _, b := range bases {
		listed[b.Name()] = b
	}
	if have.base != "" {
		listed[have.base] = backuprepo.Base{}
	}

	for _, name := range slices.Backward(slices.Sorted(maps.Keys(listed))) {
		if g.isDone() {
			break
		}
		var err error
		if name == have.base {
			err = g.visit(ctx, have)
			g.adopt(have) // also if a stream cannot be downloaded again
		} else {
			err = g.visitStored(ctx, listed[name])
		}
		if isTransient(err) {
			return nil, err
		}
		g.unusable = cmp.Or(g.unusable, err)
	}
	g.snapshots = inRestoreOrder(g.snapshots)
	return g, nil
}

func (g *gathering) isDone() bool {
	return g.base != "" && g.search.Done() && len(g.partial) == 0
}

// adopt makes a usable backup that of the result, unless a newer one is.
func (g *gathering) adopt(from streamSet) {
	if g.base == "" {
		g.base = from.base
		g.manifest = from.manifest
	}
}

func (g *gathering) visitStored(ctx context.Context, b backuprepo.Base) error {
	m, err := g.reader.repo.Manifest(ctx, b)
	if err != nil {
		return err
	}
	return g.visit(ctx, streamSet{base: b.Name(), manifest: *m})
}

// visit takes what is still wanted from one full backup. It downloads that, unless from has the snapshots.
func (g *gathering) visit(ctx context.Context, from streamSet) (err error) {
	m := from.manifest
	g.offer(&m, from.snapshots)

	wanted := func(stream string) bool { return g.wants(&m, stream) }
	if slices.ContainsFunc(m.Streams, func(s api.Stream) bool { return wanted(s.Name) }) {
		from, err = g.reader.readBase(ctx, from.base, g.dir, wanted, nil /* useState */)
		g.offer(&m, from.snapshots) // those before any damage are intact
	}
	g.search.Pass(&m, err == nil)
	if err != nil {
		return err
	}

	maps.DeleteFunc(g.partial, func(stream string, _ bool) bool { return !backuprepo.IsPartial(&m, stream) })
	g.adopt(from)
	return nil
}

func (g *gathering) wants(m *api.Manifest, stream string) bool {
	return g.search.Wants(m, stream) || (g.partial[stream] && backuprepo.HasIntact(m, stream))
}

// offer takes those snapshots of a backup that are the best copy of their stream so far.
func (g *gathering) offer(m *api.Manifest, snapshots []Snapshot) {
	for _, s := range snapshots {
		switch {
		case g.search.Wants(m, s.Name):
			g.snapshots = append(g.snapshots, s)
		case g.partial[s.Name]:
			i := slices.IndexFunc(g.snapshots, func(newer Snapshot) bool { return newer.Name == s.Name })
			if !replaces(s, g.snapshots[i]) {
				delete(g.partial, s.Name) // an even older copy is no better
				continue
			}
			g.snapshots[i] = s
		default:
			continue
		}

		g.search.Found(s.Name, s.Taken)
		delete(g.partial, s.Name)
		if s.Partial {
			g.partial[s.Name] = true
		}
	}
}

// replaces reports whether an older copy of a stream is better than a partial one. It must not cost newer messages,
// since one damaged message or one lost consumer can stay so for months.
func replaces(older, partial Snapshot) bool {
	return !older.Partial && older.LastSequence == partial.LastSequence
}

// inRestoreOrder gives the snapshots of several backups the order that each backup has: mirrors go first, and every
// other stream follows its sources, and the origins of those that are mirrors.
func inRestoreOrder(snapshots []Snapshot) []Snapshot {
	if !slices.ContainsFunc(snapshots, func(s Snapshot) bool { return s.Base != snapshots[0].Base }) {
		return snapshots
	}

	var sorted []Snapshot
	waiting := map[string]Snapshot{}
	for _, s := range snapshots {
		waiting[s.Name] = s
		if s.Mirror {
			sorted = append(sorted, s)
		}
	}

	var add func(name string)
	add = func(name string) {
		s, isWaiting := waiting[name]
		if !isWaiting {
			return
		}
		delete(waiting, name)
		for _, source := range s.Sources {
			add(source)
		}
		if !s.Mirror {
			sorted = append(sorted, s)
		}
	}
	for _, s := range snapshots {
		add(s.Name)
	}
	return sorted
}
