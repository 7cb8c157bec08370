package file

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestGzipResumesAnywhere(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*", "")
		var rows strings.Builder
		var want []string
		for i := range 4500 {
			fmt.Fprintf(&rows, "\n%0200d", i)
			want = append(want, fmt.Sprintf(`{"k":"%0200d"}`, i))
		}
		f.append("a.csv.gz", gzipped("k")+gzipped(rows.String()))

		for ; len(want) > 1000; want = want[1000:] {
			f.stop()
			f.expect(want[:1000]...)
			require.NotZero(t, f.source.Progress().UnreadBytes)
		}
		f.expectOnly(want...)
		require.Zero(t, f.source.Progress())
	})
}

func TestGzipIsReadOnlyIfItIsIntact(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, "*", "")
		whole := gzipped("one\ntwo\n")
		f.append("damaged.gz", whole[:len(whole)-8]+"crc!"+whole[len(whole)-4:])
		for i := range len(whole) {
			f.compare(f.run(2*quietTime), nil)
			if i >= 2 {
				require.Contains(t, f.source.Progress().Waiting, "slow.gz: the compressed file is incomplete")
			}
			f.append("slow.gz", whole[i:i+1])
		}
		f.expectOnly("one", "two")
		require.Contains(t, f.source.Progress().Waiting, "damaged.gz: the compressed file is damaged")

		f.append("slow.gz", gzipped("another member\n"))
		f.expectOnly("another member")
	})
}

func TestInflaterKeepsLittleInMemory(t *testing.T) {
	bomb := strings.NewReader(strings.Repeat(gzipped(strings.Repeat("x", 1<<20)), 32))
	z := inflater{ctx: t.Context(), file: bomb, size: bomb.Size()}
	length, err := z.measure()
	require.NoError(t, err)
	require.EqualValues(t, 32<<20, length)
	require.Less(t, cap(z.buf), 1<<20)
}
