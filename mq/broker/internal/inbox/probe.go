package inbox

// Probe gives the tests of whole nodes access to a registry. The program does not use it.
type Probe struct{ Registry *Registry }

// Counts returns the numbers of claimed and of reserved tokens.
func (p Probe) Counts() (claimed, reserved int) {
	p.Registry.mu.Lock()
	defer p.Registry.mu.Unlock()
	return len(p.Registry.claims), len(p.Registry.reserved)
}

// Freeze keeps the registry from responding until thaw is called.
func (p Probe) Freeze() (thaw func()) {
	p.Registry.mu.Lock()
	return p.Registry.mu.Unlock
}

// Ask fails if a node that is asked about a claim does not respond.
func (p Probe) Ask(holder, subject string) error {
	_, err := p.Registry.queryConflict(claim{User: holder, Subject: subject})
	return err
}
