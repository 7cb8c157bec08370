package pages

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"
)

func open(t *testing.T, path string, storeFreelist bool) *bolt.DB {
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoFreelistSync: !storeFreelist, InitialMmapSize: 1 << 26})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// fill writes values of many sizes, some of them into nested tables. Each repeats text.
func fill(t *testing.T, db *bolt.DB, random *rand.Rand, table, text string) {
	require.NoError(t, db.Update(func(tx *bolt.Tx) error {
		parent, err := tx.CreateBucketIfNotExists([]byte(table))
		require.NoError(t, err)
		for range 1000 {
			b := parent
			if random.IntN(10) == 0 {
				b, err = parent.CreateBucketIfNotExists(fmt.Append(nil, "nested", random.IntN(100)))
				require.NoError(t, err)
			}
			require.NoError(t, b.Put(fmt.Append(nil, random.IntN(2000)), bytes.Repeat([]byte(text), 1<<random.IntN(11))))
		}
		return nil
	}))
}

func rowsOf(b *bolt.Bucket) (rows []string) {
	_ = b.ForEach(func(key, value []byte) error {
		rows = append(rows, string(key), string(value))
		if nested := b.Bucket(key); nested != nil {
			rows = append(rows, rowsOf(nested)...)
		}
		return nil
	})
	return rows
}

func TestACopyWithBlankFreePagesHasAllRowsAndNoDeletedOnes(t *testing.T) {
	for _, storeFreelist := range []bool{true, false} {
		random := rand.New(rand.NewPCG(1, 2))
		path := filepath.Join(t.TempDir(), "original")
		db := open(t, path, storeFreelist)
		for range 3 {
			fill(t, db, random, "a", "stays")
			fill(t, db, random, "b", "deleted")
		}
		require.NoError(t, db.Update(func(tx *bolt.Tx) error { return tx.DeleteBucket([]byte("b")) }))

		tx, err := db.Begin(false)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, tx.Rollback()) })
		fill(t, db, random, "a", "later")

		var plain, clean bytes.Buffer
		_, err = tx.WriteTo(&plain)
		require.NoError(t, err)
		require.True(t, bytes.Contains(plain.Bytes(), []byte("deleted")), "the test needs free pages")

		content, err := os.ReadFile(path)
		require.NoError(t, err)
		pageSize := db.Info().PageSize
		file := File{bytes.NewReader(content), pageSize, uint64(plain.Len() / pageSize), uint64(tx.Cursor().Bucket().Root())}
		w, err := file.BlankFree(&clean)
		require.NoError(t, err)
		for part := range slices.Chunk(plain.Bytes(), pageSize*3/2+1) {
			_, err := w.Write(part)
			require.NoError(t, err)
		}
		require.Equal(t, plain.Len(), clean.Len())
		require.False(t, bytes.Contains(clean.Bytes(), []byte("deleted")), "a deleted value is in the copy")

		require.NoError(t, os.WriteFile(path+".copy", clean.Bytes(), 0o600))
		require.NoError(t, open(t, path+".copy", storeFreelist).View(func(copied *bolt.Tx) error {
			require.True(t, slices.Equal(rowsOf(tx.Cursor().Bucket()), rowsOf(copied.Cursor().Bucket())), "the rows differ")
			return <-copied.Check()
		}))
	}
}
