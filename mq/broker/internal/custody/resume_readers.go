package custody

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"nekoq/internal/natsserver"
	"nekoq/services/datafile"
)

// moveStoredReaders moves the positions in the store of a stopped server, after the messages of a bucket and of its
// mirrors were replaced. In this order a crash can only make a reader get messages twice, and not miss them.
func moveStoredReaders(store string, reissued reissues) (err error) {
	if len(reissued) == 0 {
		return nil
	}

	for stream, plan := range reissued {
		err = errors.Join(err, plan.MoveStoredConsumers(store, stream))
	}
	for _, stream := range natsserver.StoredStreams(store) {
		err = errors.Join(err, natsserver.MoveStoredPositions(store, stream, reissued))
	}
	for _, path := range parkedFiles(store) {
		err = errors.Join(err, moveParkedReaders(path, reissued))
	}
	return err
}

// moveParkedReaders moves the consumers in a parked file, or the positions of its stream.
func moveParkedReaders(path string, reissued reissues) error {
	head, snapshot, err := readParked(path)
	if err != nil {
		return err
	}

	var file bytes.Buffer
	switch {
	case len(head.Consumers) > 0:
		for _, c := range head.Consumers {
			c.AckFloor.Stream = reissued.position(c.Stream, c.AckFloor.Stream)
			c.Delivered.Stream = reissued.position(c.Stream, c.Delivered.Stream)
		}
		err = json.NewEncoder(&file).Encode(map[string]any{"consumers": head.Consumers})
	case len(head.Config.Sources) > 0:
		err = writeMovedStream(&file, head, snapshot, reissued)
	default:
		return nil
	}

	if err != nil {
		return err
	}
	return datafile.Replace(path, file.Bytes())
}

func writeMovedStream(file io.Writer, head parkedHead, snapshot []byte, reissued reissues) error {
	if err := json.NewEncoder(file).Encode(head.JSApiStreamRestoreRequest); err != nil {
		return err
	}

	moved, err := natsserver.MovePositionsInHeaders(head.Config.Name, bytes.NewReader(snapshot), reissued.position)
	if err != nil {
		return err
	}
	defer moved.Close()
	_, err = io.Copy(file, moved)
	return err
}
