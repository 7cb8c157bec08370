package api

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Topics returns the topics that a pipeline publishes to, sorted: those of the sink, the routes and on_error.
func (s *Spec) Topics() (topics []string) {
	if s.Sink.Topic != "" {
		topics = append(topics, s.Sink.Topic)
	}
	if s.OnError != nil {
		topics = append(topics, s.OnError.Topic)
	}
	for i := range s.Steps {
		for _, rule := range s.Steps[i].Route {
			topics = append(topics, rule.Topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Plugins returns the names of the plug-ins that a pipeline needs, sorted.
func (s *Spec) Plugins() (names []string) {
	add := func(p *Plugin) {
		if p != nil {
			names = append(names, p.Name)
		}
	}
	add(s.Source.Plugin)
	add(s.Sink.Plugin)
	for i := range s.Steps {
		add(s.Steps[i].Plugin)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// UsesFiles reports whether a pipeline needs a runtime with a directory.
func (s *Spec) UsesFiles() bool { return s.Source.File != nil || s.Sink.File != nil }

// Credentials yields each credential with the path of its field. The caller may change it.
func (s *Spec) Credentials() iter.Seq2[string, *Credential] {
	return func(yield func(string, *Credential) bool) {
		w := credentialWalk{yield: yield}
		if d := s.Source.Postgres; d != nil {
			w.database("source.postgres", &d.URL, d.TLS)
		}
		if d := s.Source.MySQL; d != nil {
			w.database("source.mysql", &d.URL, d.TLS)
		}
		w.kafka("source", s.Source.Kafka)
		w.plugin("source", s.Source.Plugin)

		for i := range s.Steps {
			w.plugin(fmt.Sprintf("steps[%d]", i), s.Steps[i].Plugin)
		}

		if d := s.Sink.Postgres; d != nil {
			w.database("sink.postgres", &d.URL, d.TLS)
		}
		if d := s.Sink.MySQL; d != nil {
			w.database("sink.mysql", &d.URL, d.TLS)
		}
		if h := s.Sink.HTTP; h != nil {
			w.one("sink.http.url", &h.URL)
			w.all("sink.http.headers.", h.Headers)
			w.one("sink.http.secret", h.Secret)
		}
		w.kafka("sink", s.Sink.Kafka)
		w.plugin("sink", s.Sink.Plugin)
	}
}

type credentialWalk struct {
	yield   func(string, *Credential) bool
	stopped bool
}

func (w *credentialWalk) one(field string, c *Credential) {
	if c != nil && !w.stopped {
		w.stopped = !w.yield(field, c)
	}
}

func (w *credentialWalk) all(prefix string, named map[string]Credential) {
	for _, name := range slices.Sorted(maps.Keys(named)) {
		c := named[name]
		w.one(prefix+name, &c)
		if c != named[name] { // concurrent readers must not write
			named[name] = c
		}
	}
}

func (w *credentialWalk) database(field string, url *Credential, tls *DatabaseTLS) {
	w.one(field+".url", url)
	if tls != nil {
		w.one(field+".tls.ca", tls.CA)
		w.one(field+".tls.cert", tls.Cert)
		w.one(field+".tls.key", tls.Key)
	}
}

func (w *credentialWalk) kafka(field string, k *Kafka) {
	if k == nil {
		return
	}
	w.one(field+".kafka.ca", k.CA)
	if k.SASL != nil {
		w.one(field+".kafka.sasl.password", &k.SASL.Password)
	}
}

func (w *credentialWalk) plugin(field string, p *Plugin) {
	if p != nil {
		w.all(field+".plugin.secrets.", p.Secrets)
	}
}

// Clone returns a deep copy. It fails if a raw JSON value is malformed.
func (s *Spec) Clone() (*Spec, error) {
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	clone := new(Spec)
	return clone, json.Unmarshal(text, clone)
}
