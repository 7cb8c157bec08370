package memory

import "context"

// Scratch is memory that a request needs for one step of its work, such as parsing a text, and
// returns before the response. Unlike the rest of the package, it is for one goroutine.
type Scratch struct {
	ctx      context.Context
	reserved int
}

// NewScratch returns an empty Scratch on the account of the request.
func NewScratch(ctx context.Context) *Scratch { return &Scratch{ctx: ctx} }

// Grow reserves n more bytes. They are bytes of heap and stack, and are not multiplied by Copies.
// It fails as Account.Reserve does.
func (s *Scratch) Grow(n int) error {
	n = (n + Copies - 1) / Copies
	if err := Reserve(s.ctx, n); err != nil {
		return err
	}

	s.reserved += n
	return nil
}

// Release returns all the memory that Grow has reserved. The Scratch may be used again.
func (s *Scratch) Release() {
	if s.reserved > 0 {
		Return(s.ctx, s.reserved)
		s.reserved = 0
	}
}
