package recovery

import (
	"encoding/json"
	"io"
	"os"
	"strings"
	"syscall"

	"nekoq/services/disk"
	"nekoq/services/errs"
)

// checkRoom returns an error if the disk is too small for the streams and event logs that a promotion restores.
func (s *standby) checkRoom() error {
	if s.status.hasRestoredStreams() {
		return nil
	}
	if err := os.RemoveAll(streamsOf(s.dir, s.status.Base)); err != nil { // of an interrupted promotion
		return dirError(s.dir, err)
	}

	content, err := s.spool.size()
	if err != nil {
		return err
	}
	for _, snapshot := range s.status.Streams {
		content += s.snapshotDir().restoredSize(snapshot)
	}

	const margin = 16 << 20
	return checkRoomFor(s.dir, "the streams and event logs", content+content/8+margin)
}

// checkRoomAfterFailure returns an error if a full disk may be why a stream cannot be restored. JetStream does not
// always say so, and may have freed the space again.
func (s *standby) checkRoomAfterFailure(stream Snapshot, cause error) error {
	spooled, err := s.spool.size()
	if err != nil {
		return err
	}

	const margin = 64 << 20
	if err := checkRoomFor(s.dir, "stream "+stream.Name, 2*stream.Bytes+spooled+margin); err != nil {
		return err
	}
	if errs.DiskFull(cause) || strings.Contains(cause.Error(), syscall.ENOSPC.Error()) {
		return cause
	}
	return nil
}

// checkRoomFor returns an error unless the disk of dir has need bytes free.
func checkRoomFor(dir, what string, need int64) error {
	free, err := disk.Free(dir)
	if err != nil {
		return dirError(dir, err)
	}
	if free >= need {
		return nil
	}

	const mebibyte = 1 << 20
	return errs.New(errs.StorageFull, "the disk of %s is too full to restore %s; free another %d MiB, and run the command again",
		dir, what, (need-free+mebibyte-1)/mebibyte)
}

// restoredSize estimates the disk space that a snapshot takes once it is restored.
func (d snapshotDir) restoredSize(s Snapshot) int64 {
	var header struct{ Config struct{ Compression string } }
	err := d.read(s, func(head []byte, _ io.Reader) error { return json.Unmarshal(head, &header) })
	if err != nil || header.Config.Compression != "s2" {
		return s.Bytes
	}

	// JetStream counts the bytes before their compression, which is weaker than that of the snapshot.
	return min(s.Bytes, 2*disk.Allocated(d.path(s)))
}
