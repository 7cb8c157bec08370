package clientauth

// Probe gives the tests of whole nodes access to the clients' grants. The program does not use it.
type Probe struct{ Control *Control }

// MayPublish reports whether a connected client of the user may publish to a subject.
func (p Probe) MayPublish(user, subject string) bool {
	p.Control.mu.Lock()
	defer p.Control.mu.Unlock()
	for _, client := range p.Control.clients {
		if client.principal.Name == user && client.grant.MayPublish(subject) {
			return true
		}
	}
	return false
}
