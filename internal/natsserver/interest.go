package natsserver

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
)

// PlaceholderConsumer keeps all messages of an interest stream after one of its consumers has lost its metadata.
// A cluster creates that consumer again, and deletes the placeholder. On a single node, the operator does both.
const PlaceholderConsumer = "nekoq-placeholder"

// placeholderMark replaces the checksum of a consumer that has got a placeholder, so that it gets only one.
// The server overwrites it when the consumer is created again.
const placeholderMark = "replaced by " + PlaceholderConsumer

// HasPlaceholder reports whether the files of a stream include PlaceholderConsumer.
func HasPlaceholder(store, stream string) bool {
	return exists(consumerMeta(StreamDir(store, stream), PlaceholderConsumer).path())
}

// protectBacklogs covers the consumers of an interest stream that the server would skip for missing metadata or a
// damaged state. It would then delete the messages that all other consumers have acknowledged.
func protectBacklogs(streamDir string, limits server.StreamConsumerLimits) error {
	for _, dir := range glob(streamDir, "obs/*") {
		consumer := consumerMeta(streamDir, filepath.Base(dir))
		if exists(consumer.path()) {
			if err := checkConsumerState(consumer.statePath()); err != nil {
				return fmt.Errorf("%w with its messages: %w", ErrConsumerAtRisk, err)
			}
			continue
		}

		if !needsPlaceholder(consumer) {
			continue
		}

		// A deletion that a crash has interrupted leaves the same files, so the start goes on if a placeholder can last.
		if limits.InactiveThreshold > 0 {
			return fmt.Errorf("%w with its messages: %s is missing; restore the file", ErrConsumerAtRisk, consumer.path())
		}
		if err := addPlaceholder(streamDir, consumer); err != nil {
			return fmt.Errorf("%w: %w; make the directory writable, or free disk space", ErrConsumerAtRisk, err)
		}
	}
	return nil
}

// needsPlaceholder reports whether a directory without metadata has belonged to a consumer that nothing replaces yet.
func needsPlaceholder(m metaFiles) bool {
	sum, err := os.ReadFile(m.sumPath())
	if err != nil {
		return exists(m.statePath())
	}
	return string(sum) != placeholderMark && !m.hasStagedUpdate(sum)
}

// addPlaceholder creates PlaceholderConsumer. The lost consumer keeps its state, and resumes there if it is created again.
func addPlaceholder(streamDir string, lost metaFiles) error {
	text, err := json.Marshal(&server.FileConsumerInfo{
		Name:    PlaceholderConsumer,
		Created: time.Now().UTC(),
		ConsumerConfig: server.ConsumerConfig{
			Durable:     PlaceholderConsumer,
			Description: "Keeps the messages of " + filepath.Base(lost.dir) + ", whose metadata is missing",
			AckPolicy:   server.AckExplicit,
		},
	})
	if err != nil {
		return err
	}

	placeholder := consumerMeta(streamDir, PlaceholderConsumer)
	if err := os.MkdirAll(placeholder.dir, 0o700); err != nil {
		return err
	}
	if err := datafile.Replace(placeholder.path(), text); err != nil {
		return err
	}
	if err := placeholder.writeSum(text); err != nil {
		return err
	}
	if err := datafile.SyncDir(filepath.Dir(placeholder.dir)); err != nil {
		return err
	}

	if lost == placeholder {
		return nil
	}
	return datafile.Replace(lost.sumPath(), []byte(placeholderMark))
}

// checkConsumerState fails if the server cannot load the file with a consumer's position.
func checkConsumerState(path string) error {
	state, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; make the file readable", err)
	}
	if len(state) > 0 && !isLoadableState(state) {
		return fmt.Errorf("%s is damaged; restore it, or delete it if the consumer's deliver policy is all, which repeats messages", path)
	}
	return nil
}

// isLoadableState reports whether a consumer's state is complete. After a magic byte and a version, it consists of
// varints: four sequences, the list of pending messages, and the list of redelivered ones.
func isLoadableState(state []byte) bool {
	const magic = 22
	if len(state) < 2 || state[0] != magic {
		return false
	}
	numbersPerPending, isKnown := map[byte]uint64{1: 2, 2: 3}[state[1]]
	if !isKnown {
		return false
	}

	numbers := allVarints(state[2:])
	if len(numbers) < 4 {
		return false
	}
	ackFloor := numbers[1]
	delivered := numbers[3]
	if max(ackFloor, delivered) >= 1<<63 {
		return false
	}

	pending, rest, isComplete := cutList(numbers[4:], 1 /* the base time */, numbersPerPending)
	if !isComplete {
		return false
	}
	for entry := range slices.Chunk(pending, int(numbersPerPending)) {
		if sequence := ackFloor + entry[0]; sequence == 0 {
			return false
		}
	}

	_, _, isComplete = cutList(rest, 0, 2 /* a sequence and a count */)
	return isComplete
}

// cutList reads a count of entries and, unless that is zero or missing, a header and the entries.
func cutList(numbers []uint64, headerSize, entrySize uint64) (entries, rest []uint64, isComplete bool) {
	if len(numbers) == 0 {
		return nil, nil, true
	}
	count := numbers[0]
	rest = numbers[1:]
	if count == 0 {
		return nil, rest, true
	}

	available := uint64(len(rest))
	size := headerSize + count*entrySize
	if count > available || size > available { // the size alone may have overflowed
		return nil, nil, false
	}
	return rest[headerSize:size], rest[size:], true
}

// allVarints decodes data up to its first incomplete varint.
func allVarints(data []byte) (numbers []uint64) {
	for {
		number, size := binary.Uvarint(data)
		if size <= 0 {
			return numbers
		}
		numbers = append(numbers, number)
		data = data[size:]
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
