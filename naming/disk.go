package naming

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/naming/internal/registry"
	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Instances that live without heartbeats stand in a file of each node too, which it reads when it
// starts. The file's age tells when the node last knew everything: others remember for
// naming.ends_kept what has ended since. An older one counts only where no other node has a copy.

const (
	diskFile = "instances"
	diskEach = 200 * time.Millisecond // at most so late a change is on the disk
	diskPart = 1 << 20                // bytes of a chunk
	// diskShare bounds the work for large files: after a second of it, 20 others pass.
	diskShare = 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readDisk takes back what stands in the file. later is nil, or has to be called when no other
// node has a copy. known is when this node last knew everything.
func (s *Service) readDisk() (later func(), known time.Time) {
	path := filepath.Join(s.deps.Folder, diskFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, s.clock.Now()
	}
	var chunks [][]byte
	if err == nil {
		chunks, err = readChunks(path)
	}
	if err != nil {
		s.log.Warn("cannot read the instances saved by the previous run; they are missing until they register again or another node supplies them", "file", path, "error", err)
		return nil, s.clock.Now()
	}

	merge := func() {
		for _, chunk := range chunks {
			if _, err := s.registry.Merge(chunk, s.deps.NodeID, true, nil); err != nil {
				s.log.Warn("cannot read some of the instances saved by the previous run", "file", path, "error", err)
			}
		}
	}
	if s.mesh != nil && s.clock.Now().Sub(info.ModTime()) > s.cfg.Load().EndsKept {
		return merge, info.ModTime()
	}
	merge()
	return nil, info.ModTime()
}

func readChunks(path string) (chunks [][]byte, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(content) < 4 || binary.BigEndian.Uint32(content) != crc32.Checksum(content[4:], castagnoli) {
		return nil, errs.New(errs.Corrupt, "the content does not match its checksum")
	}
	rest := record.NewReader(content[4:])
	for rest.Len() > 0 {
		chunks = append(chunks, rest.Bytes())
	}
	return chunks, rest.Err("the saved instances")
}

// writeDisk keeps the file up to date. waits tells that its content is not in the registry until
// this node is ready.
func (s *Service) writeDisk(waits bool, known time.Time) {
	path := filepath.Join(s.deps.Folder, diskFile)
	written, failed := s.registry.ToSave(), false
	var next, touched time.Time
	ticker := s.clock.NewTicker(diskEach)
	defer ticker.Stop()
	for ended := false; !ended; {
		select {
		case <-s.ctx.Done():
			ended = true
		case <-ticker.C():
		}
		now, ready := s.clock.Now(), s.Ready(s.ctx) == nil
		if now.Before(next) && !ended || waits && !ready {
			continue
		}
		if ready {
			known = now
		}

		if changes := s.registry.ToSave(); changes != written {
			err := datafile.ReplaceFunc(path, s.writeChunks)
			if err != nil && !failed {
				s.log.Warn("cannot save the instances that need no heartbeats; they will be lost if all nodes restart", "file", path, "error", err)
			}
			if failed = err != nil; !failed {
				written, touched = changes, time.Time{}
			}
			next = now.Add(diskShare * s.clock.Now().Sub(now))
		}
		if now.Sub(touched) > time.Minute {
			touched = now
			_ = os.Chtimes(path, known, known) // there may be none
		}
	}
}

// writeChunks writes one chunk at a time, because the instances may take half of the node's memory.
func (s *Service) writeChunks(f *os.File) error {
	if _, err := f.Seek(crc32.Size, io.SeekStart); err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	out := io.MultiWriter(s.deps.Disk.Writer("discovery instances", disk.Accepted, f), sum)

	var at registry.Cursor
	var framed []byte
	for chunk := s.registry.CopySaved(&at, diskPart); chunk != nil; chunk = s.registry.CopySaved(&at, diskPart) {
		framed = record.AppendBytes(framed[:0], chunk)
		if _, err := out.Write(framed); err != nil {
			return errors.Join(err, f.Truncate(0)) // returns the space
		}
	}

	_, err := f.WriteAt(sum.Sum(nil), 0)
	return err
}
