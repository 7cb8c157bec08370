package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"

	"nekoq/services/datafile"
)

// slotFile stores one small value in two identical slots of a file. Each update writes and syncs one slot
// and then the other, so a torn write or a damaged sector leaves one intact copy. The blocks are
// allocated up front, so an update succeeds on a full disk as long as the value fits.
type slotFile struct {
	path string

	mu       sync.Mutex
	f        *os.File
	slotSize int    // in bytes
	seq      uint64 // incremented by each update
}

const (
	minSlotSize    = 4096
	slotMagic      = 0x4e51534c // "NQSL"
	slotHeaderSize = 4 + 4 + 8  // magic, length, seq; the checksum follows the value
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// createSlots atomically creates or replaces the file, with slots large enough for value.
func createSlots(path string, seq uint64, value []byte) error {
	size := minSlotSize
	for size < slotHeaderSize+len(value)+4 {
		size *= 2
	}
	return datafile.Replace(path, bytes.Repeat(encodeSlot(size, seq, value), 2))
}

// openSlots opens the file and reads its value.
func openSlots(path string) (*slotFile, []byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	s := &slotFile{path: path, slotSize: len(content) / 2}
	first, second := content[:s.slotSize], content[s.slotSize:]
	value, firstOK := s.pickNewer(nil, first)
	value, secondOK := s.pickNewer(value, second)
	if !firstOK && !secondOK {
		return nil, nil, fmt.Errorf("both of its copies are damaged (it has %d bytes)", len(content))
	}

	if s.f, err = os.OpenFile(path, os.O_RDWR, 0o600); err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(first, second) {
		// The slots differ after a crash between the two writes, or after damage. Rewrite both, so that
		// the older value cannot return if the newer copy is damaged later.
		err = s.save(value)
	}
	return s, value, err
}

// pickNewer returns the slot's value and advances s.seq if the slot is intact and newer than s.seq.
// Otherwise it returns prev.
func (s *slotFile) pickNewer(prev, slot []byte) (value []byte, intact bool) {
	if len(slot) < minSlotSize || binary.BigEndian.Uint32(slot) != slotMagic {
		return prev, false
	}
	end := slotHeaderSize + int(binary.BigEndian.Uint32(slot[4:]))
	if end > len(slot)-4 || crc32.Checksum(slot[:end], castagnoli) != binary.BigEndian.Uint32(slot[end:]) {
		return prev, false
	}

	seq := binary.BigEndian.Uint64(slot[8:])
	if seq <= s.seq {
		return prev, true
	}
	s.seq = seq
	return slot[slotHeaderSize:end:end], true
}

func encodeSlot(size int, seq uint64, value []byte) []byte {
	slot := make([]byte, slotHeaderSize, size)
	binary.BigEndian.PutUint32(slot, slotMagic)
	binary.BigEndian.PutUint32(slot[4:], uint32(len(value)))
	binary.BigEndian.PutUint64(slot[8:], seq)
	slot = append(slot, value...)
	slot = binary.BigEndian.AppendUint32(slot, crc32.Checksum(slot, castagnoli))
	return slot[:size]
}

// save writes and syncs both copies of value.
func (s *slotFile) save(value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slotHeaderSize+len(value)+4 > s.slotSize {
		return s.grow(value)
	}

	slot := encodeSlot(s.slotSize, s.seq+1, value)
	for i := range int64(2) {
		if _, err := s.f.WriteAt(slot, i*int64(s.slotSize)); err != nil {
			return err
		}
		if err := s.f.Sync(); err != nil {
			return err
		}
	}
	s.seq++
	return nil
}

// grow replaces the file by one with larger slots.
func (s *slotFile) grow(value []byte) error {
	if err := createSlots(s.path, s.seq+1, value); err != nil {
		return err
	}
	next, _, err := openSlots(s.path)
	if err != nil {
		return err
	}
	err = s.f.Close()
	s.f, s.slotSize, s.seq = next.f, next.slotSize, next.seq
	return err
}

// Close closes the file. It is idempotent.
func (s *slotFile) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.f.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}
