package table

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nekoq/services/state"
)

// children reads pages of limit, each after the last name of the one before.
func children(t failer, q *Query, prefix, delimiter string, limit int) (all []Child) {
	after := []byte{}
	for {
		var page []Child
		more := false
		err := q.Children([]byte(prefix), []byte(delimiter), after, func(c Child) bool {
			if more = len(page) == limit; !more {
				page = append(page, c)
			}
			return !more
		})
		if err != nil {
			t.Fatalf("children of %q: %v", prefix, err)
		}
		all = append(all, page...)
		if !more {
			return all
		}
		after = page[len(page)-1].Name
	}
}

func TestChildrenMatchFullKeyList(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newStore(rt, t.TempDir())
		defer func() { _ = s.m.Close() }()
		name := rapid.StringOfN(rapid.RuneFrom([]rune("a/.\x00\U0010FFFF")), 1, 6, -1)
		keys := slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(name, 0, 30).Draw(rt, "keys"))))
		for _, k := range append(keys, "/_sys/hidden") {
			if _, err := s.put(any1(k, "v"+k)); err != nil {
				rt.Fatal(err)
			}
		}
		prefix := rapid.SampledFrom([]string{"", "a", "a/", "/", "a/a/"}).Draw(rt, "prefix")
		delimiter := rapid.SampledFrom([]string{"/", ".", "a/"}).Draw(rt, "delimiter")

		var want []Child
		for _, k := range keys {
			rest, below := strings.CutPrefix(k, prefix)
			if !below {
				continue
			}
			folder, _, isFolder := strings.Cut(rest, delimiter)
			if !isFolder {
				want = append(want, Child{Name: []byte(rest), Size: len("v" + k)})
				continue
			}
			if i := len(want) - 1; i >= 0 && want[i].Folder && string(want[i].Name) == folder+delimiter {
				want[i].Keys++
			} else {
				want = append(want, Child{Name: []byte(folder + delimiter), Folder: true, Keys: 1})
			}
		}

		v := s.m.View()
		defer v.Release()
		q := Query{R: v, Meta: s.meta(), Counts: FrozenCounts(v)}
		limit := rapid.IntRange(2, 40).Draw(rt, "limit") // one may be the key that is the prefix itself
		got := children(rt, &q, prefix, delimiter, limit)
		for i := range got {
			if (got[i].ModRevision == 0) != got[i].Folder {
				rt.Fatalf("%q has the revision %d", got[i].Name, got[i].ModRevision)
			}
			got[i].ModRevision = 0
		}
		if !reflect.DeepEqual(got, want) {
			rt.Fatalf("children of %q by %q in pages of %d:\n%+v\nwant\n%+v", prefix, delimiter, limit, got, want)
		}
	})
}

// reads counts the rows that a reader is shown.
type reads struct {
	state.Reader
	rows int
}

func (r *reads) Scan(t state.TableID, start, end []byte, fn func(k, v []byte) bool) {
	r.Reader.Scan(t, start, end, func(k, v []byte) bool {
		r.rows++
		return fn(k, v)
	})
}

// The cost of listing a level depends on its children, not on the keys below them.
func TestLargeFoldersCostNoMore(t *testing.T) {
	const folders, keys = 20, 3000
	s := openStore(t)
	for f := range folders {
		for from := 0; from < keys; from += 500 {
			s.putMany(func(i int) string { return fmt.Sprintf("f%02d/%05d", f, from+i) }, 500)
		}
	}

	v := s.m.View()
	defer v.Release()
	r := &reads{Reader: v}
	q := Query{R: r, Meta: s.meta(), Counts: FrozenCounts(v)}
	got := children(t, &q, "", "/", 100)
	if len(got) != folders || got[7].Keys != MaxFolderCount || !got[7].More {
		t.Fatalf("%d children, one is %+v", len(got), got[7])
	}
	if most := folders * (2*blockSplit + 1); r.rows > most {
		t.Errorf("%d folders of %d keys took %d rows, want %d at most", folders, keys, r.rows, most)
	}
}
