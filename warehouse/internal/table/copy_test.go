package table

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
)

// putMany puts keys by one entry of the log.
func (s *store) putMany(name func(i int) string, n int) {
	s.t.Helper()
	cmds := make([]command.Command, n)
	for i := range cmds {
		c := any1(name(i), "v")
		cmds[i] = command.Command{Kind: KindPut, Payload: c.Encode()}
	}
	for _, r := range s.apply(cmds...) {
		if r.Err != nil {
			s.t.Fatalf("put: %v", r.Err)
		}
	}
}

func (s *store) copy(c CopyCommand) (Copied, error) {
	s.t.Helper()
	if c.MaxKey == 0 {
		c.MaxKey = MaxKey
	}
	r := s.apply(command.Command{Kind: KindCopy, Payload: record.Encode(&c)})[0]
	if r.Err != nil {
		return Copied{}, r.Err
	}
	done, err := record.Decode[Copied](r.Data)
	if err != nil {
		s.t.Fatalf("result: %v", err)
	}
	return done, nil
}

// all returns the keys with their values.
func (s *store) all() map[string]string {
	s.t.Helper()
	v := s.m.View()
	defer v.Release()
	out := map[string]string{}
	if err := VisibleRange(v, nil, nil, func(k []byte, rec *Record) bool {
		out[string(k)] = string(rec.Value)
		return true
	}); err != nil {
		s.t.Fatalf("range: %v", err)
	}
	return out
}

func TestCopy(t *testing.T) {
	keys := map[string]string{"a/1": "one", "a/b/2": "two", "a/": "itself", "a": "beside", "ab": "other", "c/1": "taken"}
	for name, c := range map[string]struct {
		do      CopyCommand
		want    map[string]string // expected changes; "" means deleted
		refused errs.Code
	}{
		"a folder":             {do: CopyCommand{From: []byte("a/"), To: []byte("new/")}, want: map[string]string{"new/": "itself", "new/1": "one", "new/b/2": "two"}},
		"a folder moved":       {do: CopyCommand{From: []byte("a/"), To: []byte("new/"), Move: true}, want: map[string]string{"new/": "itself", "new/1": "one", "new/b/2": "two", "a/": "", "a/1": "", "a/b/2": ""}},
		"one key":              {do: CopyCommand{From: []byte("a"), To: []byte("z")}, want: map[string]string{"z": "beside"}},
		"one key moved":        {do: CopyCommand{From: []byte("a"), To: []byte("ab"), Move: true, IfExists: ExistReplace}, want: map[string]string{"a": "", "ab": "beside"}},
		"a taken name":         {do: CopyCommand{From: []byte("a/"), To: []byte("c/")}, refused: errs.AlreadyExists},
		"a taken name skipped": {do: CopyCommand{From: []byte("a/"), To: []byte("c/"), IfExists: ExistSkip, Move: true}, want: map[string]string{"c/": "itself", "c/b/2": "two", "a/": "", "a/b/2": ""}},
		"a taken name replaced": {do: CopyCommand{From: []byte("a/"), To: []byte("c/"), IfExists: ExistReplace}, want: map[string]string{
			"c/": "itself", "c/1": "one", "c/b/2": "two",
		}},
		"nothing":              {do: CopyCommand{From: []byte("none/"), To: []byte("c/")}, refused: errs.NotFound},
		"to the system's keys": {do: CopyCommand{From: []byte("a/"), To: []byte("/_sys/")}, refused: errs.Forbidden},
		"a name too long":      {do: CopyCommand{From: []byte("a/"), To: []byte("long/"), MaxKey: 7}, refused: errs.TooLarge},
		"a change unseen":      {do: CopyCommand{From: []byte("a/"), To: []byte("new/"), UnchangedSince: 2}, refused: errs.RevisionMismatch},
		"a replaced unseen":    {do: CopyCommand{From: []byte("a"), To: []byte("c/1"), IfExists: ExistReplace, UnchangedSince: 3}, refused: errs.RevisionMismatch},
	} {
		t.Run(name, func(t *testing.T) {
			s := openStore(t)
			for _, k := range slices.Sorted(maps.Keys(keys)) { // a is at revision 2, c/1 at 7
				if _, err := s.put(any1(k, keys[k])); err != nil {
					t.Fatal(err)
				}
			}
			before := s.meta()

			done, err := s.copy(c.do)
			if errs.CodeOf(err) != c.refused {
				t.Fatalf("%v, want %q", err, c.refused)
			}
			want, written := maps.Clone(keys), uint64(0)
			for k, v := range c.want {
				want[k] = v
				if v == "" {
					delete(want, k)
				} else {
					written++
				}
			}
			if got := s.all(); !maps.Equal(got, want) {
				t.Errorf("keys %v, want %v", got, want)
			}

			now := s.meta()
			if c.refused != "" {
				if now != before {
					t.Errorf("a refused copy changed %+v to %+v", before, now)
				}
				return
			}
			if now.Revision != before.Revision+1 || done.Revision != now.Revision || done.Keys != written || now.Keys != uint64(len(want)) {
				t.Errorf("%+v, now %+v", done, now)
			}
		})
	}
}

func TestCopyIsBounded(t *testing.T) {
	s := openStore(t)
	value := strings.Repeat("x", MaxCopyBytes/4)
	for i := range 4 {
		if _, err := s.put(any1(fmt.Sprint("large/", i), value)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.copy(CopyCommand{From: []byte("large/"), To: []byte("more/")}); !errs.Has(err, errs.TooLarge) {
		t.Errorf("a copy of more than %d bytes: %v", MaxCopyBytes, err)
	}
}

// A copy shares the lease of its source, and a moved key keeps its expiry. A new TTL on either key does
// not affect the other.
func TestCopiesKeepTheirLease(t *testing.T) {
	s := openStore(t)
	for _, k := range []string{"a", "b"} {
		c := any1(k, "v")
		c.TTL = 60_000
		if _, err := s.put(c); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.copy(CopyCommand{From: []byte("a"), To: []byte("copy")}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.copy(CopyCommand{From: []byte("b"), To: []byte("moved"), Move: true}); err != nil {
		t.Fatal(err)
	}
	short := any1("copy", "v")
	short.TTL = 1000
	if _, err := s.put(short); err != nil {
		t.Fatal(err)
	}

	left := func(after uint64, want ...string) {
		t.Helper()
		s.step(after + leasetable.Slack)
		s.expire()
		if got := slices.Sorted(maps.Keys(s.all())); !slices.Equal(got, want) {
			t.Errorf("after %d ms there are %q, want %q", after, got, want)
		}
	}
	left(1000, "a", "moved")
	left(60_000)
}
