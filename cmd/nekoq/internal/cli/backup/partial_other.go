//go:build !linux

package backup

import (
	"errors"
	"os"
)

func createUnlinked(string) (f *os.File, link func() error, _ error) {
	return nil, nil, errors.ErrUnsupported
}
