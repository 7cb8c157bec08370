package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"nekoq/services/command"
)

// Measures log entries of several sizes that overwrite the same keys. The CPU time covers the whole
// process, including commits to the file and garbage collection.
func BenchmarkPuts(b *testing.B) {
	const keys = 10_000
	for _, size := range []int{1, 16, 64, 512} {
		b.Run(fmt.Sprintf("entry=%d", size), func(b *testing.B) {
			s := newStore(b, b.TempDir())
			rnd := rand.New(rand.NewPCG(1, 2))
			value := make([]byte, 256)
			puts := func() {
				batch := make([]command.Command, size)
				for i := range batch {
					c := PutCommand{Key: fmt.Appendf(nil, "bench/%08d", rnd.IntN(keys)), Value: value, IfRevision: AnyRevision}
					batch[i] = command.Command{Kind: KindPut, Payload: c.Encode()}
				}
				s.apply(batch...)
				s.events = s.events[:0]
			}
			for range 2 * keys / size {
				puts()
			}
			b.ReportAllocs()
			cpu, n := processCPU(b), 0
			for b.Loop() {
				puts()
				n += size
			}
			b.ReportMetric(float64((processCPU(b)-cpu).Nanoseconds())/float64(n), "cpu-ns/put")
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n), "ns/put")
		})
	}
}
