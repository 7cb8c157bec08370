//go:build !linux

package dirowner

// Become returns ErrUnsupported.
func (Owner) Become(...string) (restore func() error, err error) { return nil, ErrUnsupported }
