// Package writes is the sample for FindSecondWrites, which must find the functions named bad*.
package writes

import "slices"

type proposer interface{ Propose() error }

type service struct {
	log   proposer
	saver interface{ save() error }
	hook  func() error
}

func newService() *service {
	s := &service{}
	s.hook = s.save
	return s
}

func (s *service) save() error { return s.log.Propose() }

func run(f func() error) error { return f() }

func badSequence(s *service) error {
	if err := s.save(); err != nil {
		return err
	}
	return s.log.Propose()
}

func badInterfaceAndField(s *service) error {
	_ = s.saver.save()
	return s.hook()
}

func badLoopWithClosure(s *service, n int) (err error) {
	for range n {
		err = run(func() error { return s.save() })
	}
	return err
}

func badIterator(s *service, items []int) (err error) {
	for range slices.Chunk(items, 10) {
		err = s.save()
	}
	return err
}

func goodAlternatives(s *service, direct bool) error {
	if direct {
		return s.log.Propose()
	}
	return s.save()
}

func goodRetry(s *service) error {
	for {
		if err := s.save(); err == nil {
			return nil
		}
	}
}

func goodReadFirst(s *service) error {
	_ = run(func() error { return nil })
	return s.save()
}
