package archive_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/errs"
)

var manifest = api.Manifest{ClusterID: "c1", NodeID: "n1", ClusterVersion: 1, Revision: 42, Taken: time.Unix(1, 0).UTC(), StateBytes: 7, Streams: []api.Stream{{Name: "s", Messages: 1, Bytes: 3}}}

// write makes a file of a state and a stream.
func write(t *testing.T, state, stream []byte) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := archive.NewWriter(&file, &manifest)
	require.NoError(t, err)
	for _, s := range []struct {
		section archive.Section
		content []byte
	}{{archive.Section{Name: archive.State, Packed: true}, state}, {archive.Section{Name: archive.Stream, Head: json.RawMessage(`{"a":1}`)}, stream}} {
		require.NoError(t, w.Begin(s.section))
		_, err := w.Write(s.content)
		require.NoError(t, err)
		require.NoError(t, w.End())
	}
	require.NoError(t, w.Close())
	return file.Bytes()
}

// read returns the contents of all sections, or none if it skips them.
func read(file []byte, passOver bool) (contents [][]byte, err error) {
	r, err := archive.NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for {
		if _, err := r.Next(); errors.Is(err, io.EOF) {
			return contents, nil
		} else if err != nil {
			return nil, err
		}
		if passOver {
			continue
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		contents = append(contents, content)
	}
}

func TestCheckEndFindsEveryTruncation(t *testing.T) {
	var file bytes.Buffer
	w, err := archive.NewWriter(&file, &api.Manifest{})
	require.NoError(t, err)
	require.NoError(t, w.Close())

	require.NoError(t, archive.CheckEnd(bytes.NewReader(file.Bytes()), int64(file.Len())))
	for size := range file.Len() {
		require.ErrorContains(t, archive.CheckEnd(bytes.NewReader(file.Bytes()[:size]), int64(size)), "truncated")
	}
}

func TestRoundTrip(t *testing.T) {
	random := make([]byte, 3<<20+17) // more than a frame
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(random)
	packs := bytes.Repeat([]byte("the same again and again "), 100_000)

	file := write(t, packs, random)
	require.Less(t, len(file), len(random)+len(packs)/10)
	contents, err := read(file, false)
	require.NoError(t, err)
	require.True(t, bytes.Equal(packs, contents[0]))
	require.True(t, bytes.Equal(random, contents[1]))

	r, err := archive.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	defer r.Close()
	require.Equal(t, &manifest, r.Manifest())
	section, err := r.Next()
	require.NoError(t, err)
	require.Equal(t, archive.State, section.Name)
	section, err = r.Next()
	require.NoError(t, err)
	require.JSONEq(t, `{"a":1}`, string(section.Head))
	require.EqualValues(t, len(packs), r.Done())
}

// Truncation at any offset is reported as such, and every flipped bit is detected.
func TestTruncationAndCorruptionAreDetected(t *testing.T) {
	file := write(t, bytes.Repeat([]byte("state "), 50), []byte("a stream"))
	for _, passOver := range []bool{false, true} {
		for n := range file {
			_, err := read(file[:n], passOver)
			require.True(t, errs.Has(err, errs.Corrupt), "%d bytes: %v", n, err)
			require.ErrorContains(t, err, "the backup is truncated")
		}
		for i := range file {
			altered := bytes.Clone(file)
			altered[i] ^= 1 << (i % 8)
			_, err := read(altered, passOver)
			require.True(t, errs.Has(err, errs.Corrupt), "byte %d: %v", i, err)
		}
		_, err := read(append(bytes.Clone(file), 0), passOver)
		require.ErrorContains(t, err, "after its end")
	}

	_, err := read([]byte("PK\x03\x04 and what a zip has"), false)
	require.ErrorContains(t, err, "not a NekoQ backup")
}

func TestNextDiscardsTheRestOfAPartlyReadSection(t *testing.T) {
	r, err := archive.NewReader(bytes.NewReader(write(t, []byte("first"), []byte("second"))))
	require.NoError(t, err)
	defer r.Close()

	for _, want := range []string{"fi", "se"} {
		_, err := r.Next()
		require.NoError(t, err)
		got, err := io.ReadAll(io.LimitReader(r, 2))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}
