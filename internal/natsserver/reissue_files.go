package natsserver

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	_ "unsafe" // for go:linkname

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
)

// ReplaceMessages leaves the files that have the positions of a stream's readers. After a Reissue, these functions
// move them in the store of a stopped server.

//go:linkname decodeConsumerState github.com/nats-io/nats-server/v2/server.decodeConsumerState
func decodeConsumerState(file []byte) (*server.ConsumerState, error)

//go:linkname encodeConsumerState github.com/nats-io/nats-server/v2/server.encodeConsumerState
func encodeConsumerState(state *server.ConsumerState) []byte

// MoveStoredConsumers does for the consumers in the files of a stream what Apply does for those in a snapshot.
func (p *Reissue) MoveStoredConsumers(store, stream string) (err error) {
	for _, consumer := range consumerMetas(StreamDir(store, stream)) {
		err = errors.Join(err, p.moveStoredConsumer(consumer))
	}
	return err
}

func (p *Reissue) moveStoredConsumer(consumer metaFiles) error {
	text, err := os.ReadFile(consumer.path())
	if err != nil {
		return err
	}
	var config server.ConsumerConfig
	if json.Unmarshal(text, &config) != nil || mayServeWatcher(&config) {
		return nil // the server does not load a damaged one
	}

	file, err := os.ReadFile(consumer.statePath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(file) == 0 {
		return nil // it has no position yet
	}
	state, err := decodeConsumerState(file)
	if err != nil {
		return err
	}

	p.moveConsumer(state)
	return datafile.Replace(consumer.statePath(), encodeConsumerState(state))
}

// MoveStoredPositions moves the positions of a stream in its sources. reissued has the streams whose messages have
// just moved, which may include this one.
func MoveStoredPositions(store, stream string, reissued map[string]*Reissue) error {
	file, err := readSourcesFile(store, stream)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it has no sources
	} else if err != nil {
		return err
	}

	// The server would otherwise take its own moved messages for newer ones, and return to the positions in their headers.
	own := reissued[stream]
	if own != nil {
		file.asOf = own.Position(file.asOf)
	}

	isChanged := own != nil
	for i, source := range file.sources {
		if plan := reissued[originOf(source.key)]; plan != nil && source.position > 0 {
			file.sources[i].position = plan.Position(source.position)
			isChanged = true
		}
	}
	if !isChanged {
		return nil
	}
	return file.write(store, stream)
}
