package state

import "os"

// openUnlinked is an opener for a new file that loses its name before it has any content.
func openUnlinked(name string, flag int, perm os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(name, flag|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(name); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// reopener returns an opener that opens f again, whatever its name is now.
func reopener(f *os.File) opener {
	return func(string, int, os.FileMode) (*os.File, error) { return dupFile(f) }
}
