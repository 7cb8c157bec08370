// Package machine describes the machine that an agent runs on: its identity, its facts and its load.
//
// What the system does not reveal stays zero. Only the agent imports the package.
package machine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/host"
	"github.com/shirou/gopsutil/v4/load"
	"github.com/shirou/gopsutil/v4/mem"

	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// Hardware returns a hash of the machine ID and the DMI UUID, or of idFile if that is not empty.
// It differs on a clone of the disk and after a reinstallation.
func Hardware(idFile string) (string, error) {
	files := []string{"/etc/machine-id", "/sys/class/dmi/id/product_uuid"}
	if idFile != "" {
		files = []string{idFile}
	}

	hash := sha256.New()
	hash.Write([]byte("nekoq host")) // machine-id(5) asks for a hash that is specific to the application
	for _, file := range files {
		id, err := os.ReadFile(file)
		if err != nil && idFile != "" {
			return "", errs.New(errs.InvalidArgument, "machine_id_file: %v", err).Wrap(err)
		}
		hash.Write(append([]byte{0}, bytes.TrimSpace(id)...))
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// Facts describes the machine.
func Facts(address, agentVersion string) api.Facts {
	facts := api.Facts{
		OS:           runtime.GOOS,
		Arch:         runtime.GOARCH,
		CPUs:         runtime.NumCPU(),
		Address:      address,
		AgentVersion: agentVersion,
		Distribution: distribution(),
	}
	facts.Hostname, _ = os.Hostname()
	facts.Kernel, _ = host.KernelVersion()
	if memory, err := mem.VirtualMemory(); err == nil {
		facts.MemoryBytes = int64(memory.Total)
	}
	return facts
}

// distribution is read once, because it may take running lsb_release.
var distribution = sync.OnceValue(func() string {
	name, _, version, _ := host.PlatformInformation()
	return strings.TrimSpace(name + " " + version)
})

// LocalAddress returns the local IP address of the route to the first remote address that has one,
// or "". It sends nothing to them.
func LocalAddress(ctx context.Context, remotes []string) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	var dialer net.Dialer
	for _, remote := range remotes {
		if conn, err := dialer.DialContext(ctx, "udp", remote); err == nil {
			_ = conn.Close()
			return conn.LocalAddr().(*net.UDPAddr).IP.String()
		}
	}
	return ""
}

// Sampler measures the load. It is not safe for concurrent use.
type Sampler struct {
	dir         string
	busy, total float64 // processor seconds at the previous sample
}

// NewSampler returns a sampler that reports the file system of dir.
func NewSampler(dir string) *Sampler {
	s := &Sampler{dir: dir}
	s.cpuShare()
	return s
}

// Sample returns the current load.
func (s *Sampler) Sample() *api.Sample {
	sample := &api.Sample{CPU: s.cpuShare()}
	if average, err := load.Avg(); err == nil {
		sample.Load = average.Load1
	}
	if memory, err := mem.VirtualMemory(); err == nil {
		sample.MemoryUsedBytes, sample.MemoryBytes = int64(memory.Used), int64(memory.Total)
	}
	if usage, err := disk.Usage(s.dir); err == nil {
		// Like df, leave out the blocks that only root may use. With them, a disk that is full for apps shows 95 %.
		sample.DiskUsedBytes, sample.DiskBytes = int64(usage.Used), int64(usage.Used+usage.Free)
	}
	return sample
}

// cpuShare returns how busy the processors have been since the previous call, from 0 to 1.
func (s *Sampler) cpuShare() (share float64) {
	times, err := cpu.Times(false)
	if err != nil || len(times) == 0 {
		return 0
	}

	t := times[0]
	busy := t.User + t.Nice + t.System + t.Irq + t.Softirq + t.Steal
	total := busy + t.Idle + t.Iowait
	if total > s.total {
		share = min(max((busy-s.busy)/(total-s.total), 0), 1)
	}
	s.busy, s.total = busy, total
	return share
}
