package state

import (
	"cmp"
	"fmt"
	"time"

	"nekoq/services/errs"
)

// Config tunes a Machine. A zero field means its default.
type Config struct {
	FlushBytes    int64         `koanf:"flush_bytes" doc:"Bytes of unflushed changes that trigger a write of the state file."`
	FlushInterval time.Duration `koanf:"flush_interval" doc:"Maximum time before a change is written to the state file. Until then, the Raft log keeps it durable."`
	MaxLagBytes   int64         `koanf:"max_lag_bytes" doc:"Bytes of unflushed changes at which applying pauses until the state file catches up."`
	MmapBytes     int64         `koanf:"mmap_bytes" doc:"Address space reserved for the state file, in bytes. The file can grow beyond it at the cost of a remap."`
	MaxFileBytes  int64         `koanf:"max_file_bytes" doc:"Maximum size of the state file, in bytes. In its last quarter (128 MiB at most), first publishes and then other writes are rejected, so that deletions still fit. 0 means no limit."`
	NoPageReads   bool          `koanf:"no_page_reads" doc:"Size commits without reading bbolt's page format. Keys written in random order then cost more memory or CPU time, a damaged file header is not detected, and backups can contain deleted values."`
	LockTimeout   time.Duration `koanf:"lock_timeout" doc:"How long to wait for another process to release the lock on the state file."`
	CloseTimeout  time.Duration `koanf:"close_timeout" doc:"How long closing the state file waits for open read views."`

	NoAutoDefrag   bool          `koanf:"no_auto_defrag" doc:"Do not defragment the state file automatically. It then keeps its size until you run nekoq kv defrag."`
	DefragMinBytes int64         `koanf:"defrag_min_bytes" doc:"The state file is defragmented automatically when at least half of it, and at least this many bytes, are free."`
	DefragDelay    time.Duration `koanf:"defrag_delay" doc:"How long that space must stay free first. In a cluster the second node waits twice as long, the third three times, and so on."`
}

// DefaultConfig returns the defaults. Commits are large because small commits rewrite the same pages
// repeatedly, and their syncs delay those of the log. The pacer shrinks commits where that saves memory.
func DefaultConfig() Config {
	return Config{
		FlushBytes:    32 << 20,
		FlushInterval: 3 * time.Second,
		MaxLagBytes:   96 << 20,
		MmapBytes:     64 << 30,
		LockTimeout:   time.Second,
		CloseTimeout:  5 * time.Second,

		DefragMinBytes: 32 << 20,
		DefragDelay:    time.Minute,
	}
}

// Validate returns an error for each invalid field. Zero fields are valid.
func (c *Config) Validate() []error {
	var problems errs.Limits
	d := c.withDefaults()
	problems.Want(d.FlushBytes >= 4<<10 && d.FlushBytes <= 1<<30, "flush_bytes", c.FlushBytes, "4096 to 1073741824 bytes")
	problems.Want(d.FlushInterval >= time.Millisecond && d.FlushInterval <= time.Hour, "flush_interval", c.FlushInterval, "1ms to 1h")
	problems.Want(d.MaxLagBytes >= d.FlushBytes && d.MaxLagBytes <= 16<<30, "max_lag_bytes", c.MaxLagBytes,
		fmt.Sprintf("flush_bytes = %d to 17179869184 bytes", d.FlushBytes))
	problems.Want(d.MmapBytes >= 32<<10 && d.MmapBytes <= 128<<40, "mmap_bytes", c.MmapBytes, "32768 bytes to 128 TiB")
	problems.Want(c.MaxFileBytes == 0 || c.MaxFileBytes >= 1<<20, "max_file_bytes", c.MaxFileBytes, "0 or at least 1048576 bytes")
	problems.Want(d.LockTimeout >= 0 && d.LockTimeout <= time.Hour, "lock_timeout", c.LockTimeout, "1ns to 1h")
	problems.Want(d.CloseTimeout >= 0 && d.CloseTimeout <= time.Hour, "close_timeout", c.CloseTimeout, "1ns to 1h")
	problems.Want(d.DefragMinBytes >= 1<<20, "defrag_min_bytes", c.DefragMinBytes, "at least 1048576 bytes")
	problems.Want(d.DefragDelay >= 10*time.Millisecond && d.DefragDelay <= 7*24*time.Hour, "defrag_delay", c.DefragDelay, "10ms to 168h")
	return problems
}

func (c *Config) withDefaults() Config {
	out, d := *c, DefaultConfig()
	out.FlushBytes = cmp.Or(out.FlushBytes, d.FlushBytes)
	out.MaxLagBytes = cmp.Or(out.MaxLagBytes, d.MaxLagBytes)
	out.MmapBytes = cmp.Or(out.MmapBytes, d.MmapBytes)
	out.FlushInterval = cmp.Or(out.FlushInterval, d.FlushInterval)
	out.LockTimeout = cmp.Or(out.LockTimeout, d.LockTimeout)
	out.CloseTimeout = cmp.Or(out.CloseTimeout, d.CloseTimeout)
	out.DefragMinBytes = cmp.Or(out.DefragMinBytes, d.DefragMinBytes)
	out.DefragDelay = cmp.Or(out.DefragDelay, d.DefragDelay)
	return out
}
