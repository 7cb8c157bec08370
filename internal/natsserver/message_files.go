package natsserver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"nekoq/services/datafile"
)

// These functions move the message files of a stream between the stores of stopped servers, without changing them.
// The stream's configuration, creation time, consumers and positions in its sources stay where they are.

func messageDir(store, stream string) string { return filepath.Join(StreamDir(store, stream), "msgs") }

// replacedDir has the old messages of a stream during ReplaceMessages.
func replacedDir(store, stream string) string { return messageDir(store, stream) + ".replaced" }

// LinkMessages gives an empty stream in one store the messages of its namesake in another, as hard links. It fails
// if they are damaged, because a server would cut the shared files off.
func LinkMessages(from, to, stream string) error {
	dir := messageDir(to, stream)
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for _, path := range blockPaths(StreamDir(from, stream)) {
		if err := os.Link(path, filepath.Join(dir, filepath.Base(path))); err != nil {
			return err
		}
	}

	index := indexPath(StreamDir(to, stream))
	err := datafile.Copy(indexPath(StreamDir(from, stream)), index, os.O_EXCL)
	if err == nil {
		err = os.Chtimes(index, time.Time{}, time.Unix(1, 0)) // so that Repair reads all messages
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	_, err = Repair(to, stream, func(file string, _ []byte) error { return fmt.Errorf("its file %s is damaged", file) })
	return err
}

// ReplaceMessages moves the messages of a stream, which must be durable, over those of its namesake in another store.
// After a crash, SettleMessages leaves either all old ones or all new ones.
func ReplaceMessages(from, to, stream string) error {
	err := os.Rename(messageDir(to, stream), replacedDir(to, stream))
	if err == nil {
		err = os.Rename(messageDir(from, stream), messageDir(to, stream))
	}
	return errors.Join(err, SettleMessages(to, stream))
}

// SettleMessages completes or undoes an interrupted ReplaceMessages. No server may start on the stream if it fails.
func SettleMessages(store, stream string) error {
	replaced := replacedDir(store, stream)
	if _, err := os.Stat(replaced); err != nil {
		return nil // it usually does not exist
	}

	if _, err := os.Stat(messageDir(store, stream)); errors.Is(err, fs.ErrNotExist) {
		return os.Rename(replaced, messageDir(store, stream))
	} else if err != nil {
		return err
	}

	if err := datafile.SyncDir(StreamDir(store, stream)); err != nil {
		return err
	}
	return os.RemoveAll(replaced)
}
