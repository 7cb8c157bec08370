package nats

import (
	"io"
	"os"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

const tempPattern = "nekoq-migrate-nats-*"

// snapshot is a snapshot in a temporary file. It cannot be piped, because a server gives up on a receiver
// that stalls for a few seconds.
type snapshot struct {
	stream string
	file   *os.File
}

// spool stores what fill writes.
func spool(stream string, fill func(io.Writer) error) (*snapshot, error) {
	file, err := os.CreateTemp("", tempPattern)
	if err != nil {
		return nil, tempError(err)
	}
	_ = os.Remove(file.Name()) // so that a kill leaves nothing; where this fails, close does it

	s := &snapshot{stream: stream, file: file}
	if err := fill(s); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *snapshot) Write(p []byte) (int, error) {
	n, err := s.file.Write(p)
	if err != nil {
		return n, tempError(err)
	}
	return n, nil
}

func tempError(err error) error {
	return errs.New(errs.FailedPrecond, "cannot store a snapshot: %v; set TMPDIR to a directory with room for three times the largest stream", err)
}

func (s *snapshot) close() {
	_ = s.file.Close()
	_ = os.Remove(s.file.Name())
}

func (s *snapshot) content() io.Reader { return io.NewSectionReader(s.file, 0, 1<<62) }

func (s *snapshot) copyTo(w io.Writer) error {
	_, err := io.CopyBuffer(w, s.content(), make([]byte, 512<<10))
	return err
}

func (s *snapshot) open() (*natsserver.SnapshotReader, error) {
	return natsserver.ReadSnapshot(s.stream, s.content(), maxConsumers)
}
