package recovery

import (
	"cmp"
	"context"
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

// gatherStreams takes each stream from the newest of the bases that has it. They are in the order of a listing.
// It saves in dir what have lacks, and uses the snapshots of have even if the store has lost their backups.
func (r *replayer) gatherStreams(ctx context.Context, bases []backuprepo.Base, dir snapshotDir, have streamSet) (*gathering, error) {
	g := &gathering{reader: r, dir: dir, search: backuprepo.NewStreamSearch(), partial: map[string]bool{}}
	g.snapshots = []Snapshot{}

	names := []string{have.base}
	for _, b := range bases {
		names = append(names, b.Name())
	}
	slices.Sort(names)

	for _, name := range slices.Backward(slices.Compact(names)) {
		finished := g.base != "" && g.search.Done() && len(g.partial) == 0
		if finished || name == "" {
			break
		}

		err := g.visit(ctx, name, have)
		if isTransient(err) {
			return nil, err
		}
		g.unusable = cmp.Or(g.unusable, err)
	}
	g.snapshots = inRestoreOrder(g.snapshots)
	return g, nil
}

// visit takes what is still wanted from one full backup.
func (g *gathering) visit(ctx context.Context, base string, have streamSet) (err error) {
	m := &have.manifest
	if base == have.base {
		g.offer(m, have.snapshots)
	} else if m, err = g.reader.repo.ManifestOf(ctx, base); err != nil {
		return err
	}

	found := m.Streams
	if slices.ContainsFunc(m.Streams, func(s api.Stream) bool { return g.wants(m, s.Name) }) {
		found, err = g.download(ctx, base, m)
	}
	g.search.Pass(m, err == nil)
	for stream := range g.partial {
		if err == nil && backuprepo.HasIntact(m, stream) {
			delete(g.partial, stream) // an even older copy cannot have more messages
		}
	}

	if g.base == "" && (err == nil || base == have.base) {
		g.base = base
		g.manifest = *m
		if err == nil {
			g.manifest.Streams = found
		}
	}
	return err
}

func (g *gathering) wants(m *api.Manifest, stream string) bool {
	return g.search.Wants(m, stream) || (g.partial[stream] && backuprepo.HasIntact(m, stream))
}

// download saves the wanted streams of a full backup, and returns all that it has.
func (g *gathering) download(ctx context.Context, base string, m *api.Manifest) ([]api.Stream, error) {
	var saved []Snapshot
	wanted := func(stream string) bool { return g.wants(m, stream) }
	_, found, err := g.reader.readBase(ctx, base, sections{stream: g.dir.saver(base, wanted, &saved)})
	if err == nil {
		g.offer(m, saved)
	}
	return found, err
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
// other stream follows its sources.
func inRestoreOrder(snapshots []Snapshot) []Snapshot {
	if !slices.ContainsFunc(snapshots, func(s Snapshot) bool { return s.Base != snapshots[0].Base }) {
		return snapshots
	}

	var sorted []Snapshot
	waiting := map[string]Snapshot{}
	for _, s := range snapshots {
		if s.Mirror {
			sorted = append(sorted, s)
		} else {
			waiting[s.Name] = s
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
		sorted = append(sorted, s)
	}
	for _, s := range snapshots {
		add(s.Name)
	}
	return sorted
}
