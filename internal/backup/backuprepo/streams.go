package backuprepo

import (
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/services/backup/api"
)

// How the omissions in a manifest begin. Stored backups have these texts, so they cannot change.
const (
	lacksAllStreams     = "all JetStream streams"
	lacksUnmovedStreams = "the JetStream streams that a node has yet to move"
	lacksMessagesOf     = "the damaged messages of stream "
	lacksAllPackages    = "the packages of apps"
)

func lacks(m *api.Manifest, prefix string) bool {
	return slices.ContainsFunc(m.LeftOutOther, func(text string) bool { return strings.HasPrefix(text, prefix) })
}

// leftOutName returns the stream in an entry of Manifest.LeftOut, which may add a remark after a space.
func leftOutName(entry string) string {
	name, _, _ := strings.Cut(entry, " ")
	return name
}

// HasIntact reports whether a backup has a stream with all its messages and consumers.
func HasIntact(m *api.Manifest, stream string) bool {
	listed := slices.ContainsFunc(m.Streams, func(s api.Stream) bool { return s.Name == stream })
	return listed && !IsPartial(m, stream)
}

// IsPartial reports whether a backup lacks some messages or consumers of a stream that it has.
func IsPartial(m *api.Manifest, stream string) bool {
	lacksConsumer := slices.ContainsFunc(m.LeftOut, func(entry string) bool { return leftOutName(entry) == stream })
	return lacksConsumer || slices.Contains(m.LeftOutOther, lacksMessagesOf+stream)
}

// StreamOmissions is Manifest.Omissions without the packages, which a store keeps apart from the full backups.
func StreamOmissions(m *api.Manifest) []string {
	other := slices.DeleteFunc(slices.Clone(m.LeftOutOther), func(text string) bool { return strings.HasPrefix(text, lacksAllPackages) })
	return (&api.Manifest{LeftOut: m.LeftOut, LeftOutOther: other}).Omissions()
}

// UnfilledOmissions is StreamOmissions without the streams that come from an older backup instead.
func UnfilledOmissions(m *api.Manifest, ages *api.StreamAges) []string {
	unfilled := api.Manifest{LeftOut: slices.Clone(m.LeftOut), LeftOutOther: slices.Clone(m.LeftOutOther)}
	for _, older := range ages.Older {
		unfilled.LeftOut = slices.DeleteFunc(unfilled.LeftOut, func(entry string) bool { return leftOutName(entry) == older.Name })
		unfilled.LeftOutOther = slices.DeleteFunc(unfilled.LeftOutOther, func(text string) bool { return text == lacksMessagesOf+older.Name })
	}
	return StreamOmissions(&unfilled)
}

// unnamed says which streams may exist, although no manifest so far has named them.
type unnamed int

const (
	anyStream     unnamed = iota
	unmovedStream         // those that a node has not moved into its cluster
	noStream
)

func unnamedIn(m *api.Manifest) unnamed {
	switch {
	case lacks(m, lacksAllStreams):
		return anyStream
	case lacks(m, lacksUnmovedStreams):
		return unmovedStream
	default:
		return noStream
	}
}

// StreamSearch finds the newest copy of each stream that exists. It is shown the full backups from the newest to the
// oldest. A stream that a backup neither has nor lacks did not exist at its time, so an older copy is of a deleted one.
type StreamSearch struct {
	unnamed unnamed
	wanted  map[string]bool      // of every stream that was named: whether an older backup may have it
	taken   map[string]time.Time // of the copies that were found
	missing []string             // the streams that are newer than every backup that could have them
	asOf    time.Time
}

// NewStreamSearch returns a search that has seen no backup.
func NewStreamSearch() *StreamSearch {
	return &StreamSearch{wanted: map[string]bool{}, taken: map[string]time.Time{}}
}

// Wants reports whether to take a stream from the next backup, which has the manifest m.
func (s *StreamSearch) Wants(m *api.Manifest, stream string) bool {
	if wanted, named := s.wanted[stream]; named {
		return wanted
	}
	// A stream that this backup has beside the unmoved ones was moved, so the newer backups would have named it.
	return s.unnamed == anyStream || (s.unnamed == unmovedStream && unnamedIn(m) != unmovedStream)
}

// Found records the copy of a stream that the search has wanted.
func (s *StreamSearch) Found(stream string, taken time.Time) {
	s.wanted[stream] = false
	s.taken[stream] = taken
}

// Pass ends the search in a backup, after the calls of Found. Unless its content was usable, it lacks all its streams.
func (s *StreamSearch) Pass(m *api.Manifest, usable bool) {
	named := map[string]bool{} // whether the backup lacks the stream
	for _, entry := range m.LeftOut {
		named[leftOutName(entry)] = true
	}
	for _, stream := range m.Streams {
		named[stream.Name] = !usable // a usable backup has no copy of one that was deleted while it was taken
	}
	for stream, lacking := range named {
		s.wanted[stream] = lacking && s.Wants(m, stream)
	}

	if usable && s.asOf.IsZero() && unnamedIn(m) != anyStream {
		s.asOf = m.Taken
	}
	s.unnamed = max(s.unnamed, unnamedIn(m))
	if unnamedIn(m) != noStream {
		return
	}
	for stream, wanted := range s.wanted {
		if _, existed := named[stream]; wanted && !existed {
			s.wanted[stream] = false
			s.missing = append(s.missing, stream)
		}
	}
}

// Take takes all that the search wants from the next backup, trusting its manifest. It reports whether that is anything.
func (s *StreamSearch) Take(m *api.Manifest) (took bool) {
	for _, stream := range m.Streams {
		if s.Wants(m, stream.Name) {
			s.Found(stream.Name, m.Taken)
			took = true
		}
	}
	s.Pass(m, true /* usable */)
	return took
}

// Done reports whether older backups have nothing to add.
func (s *StreamSearch) Done() bool {
	return s.unnamed == noStream && len(s.stillWanted()) == 0
}

func (s *StreamSearch) stillWanted() (streams []string) {
	for stream, wanted := range s.wanted {
		if wanted {
			streams = append(streams, stream)
		}
	}
	return streams
}

// Ages describes the result of the search.
func (s *StreamSearch) Ages() *api.StreamAges {
	ages := &api.StreamAges{AsOf: s.asOf, Missing: slices.Concat(s.missing, s.stillWanted())}
	slices.Sort(ages.Missing)
	for _, taken := range s.taken {
		if taken.After(ages.AsOf) { // it precedes the damage in an unusable backup
			ages.AsOf = taken
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(s.taken)) {
		if taken := s.taken[stream]; taken.Before(ages.AsOf) {
			ages.Older = append(ages.Older, api.OlderStream{Name: stream, AsOf: taken})
		}
	}

	ages.Missing = ages.Missing[:min(len(ages.Missing), api.MaxNamedStreams)]
	ages.Older = ages.Older[:min(len(ages.Older), api.MaxNamedStreams)]
	return ages
}
