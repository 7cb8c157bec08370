package etcd_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// BenchmarkListener measures the combined server and client cost of a request over TCP.
func BenchmarkListener(b *testing.B) {
	a := single(b)
	var conns []*grpc.ClientConn
	for range 8 {
		conns = append(conns, wire(b, a.EtcdAddr().String()))
	}
	value := bytes.Repeat([]byte("v"), 256)
	for _, op := range []struct {
		name string
		do   func(c pb.KVClient, key []byte) error
	}{
		{"put", func(c pb.KVClient, key []byte) error {
			_, err := c.Put(context.Background(), &pb.PutRequest{Key: key, Value: value})
			return err
		}},
		{"range", func(c pb.KVClient, key []byte) error {
			_, err := c.Range(context.Background(), &pb.RangeRequest{Key: key})
			return err
		}},
	} {
		for _, clients := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/clients=%d", op.name, clients), func(b *testing.B) {
				b.SetParallelism(max(clients/2, 1))
				b.ReportAllocs()
				var n atomic.Int64
				b.RunParallel(func(p *testing.PB) {
					w := n.Add(1)
					c := pb.NewKVClient(conns[w%8])
					for i := w; p.Next(); i += 7919 {
						if err := op.do(c, fmt.Appendf(nil, "bench/%08d", i%10_000)); err != nil {
							b.Error(err)
							return
						}
					}
				})
			})
		}
	}
}
