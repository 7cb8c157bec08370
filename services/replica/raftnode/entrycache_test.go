package raftnode

import (
	"runtime"
	"testing"
	"weak"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestEntryCacheDoesNotKeepTheFutureOfAnEntry(t *testing.T) {
	c := entryCache{maxBytes: 10 << 10}
	future := &struct {
		log     raft.Log
		results *[4096]byte
	}{*entry(1, 1), new([4096]byte)}
	results := weak.Make(future.results)

	c.put(&future.log)
	runtime.GC()
	require.True(t, results.Value() == nil, "the results were collected")
	require.True(t, c.get(1, new(raft.Log)))
}
