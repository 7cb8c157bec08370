package steps

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
	"nekoq/pipelines/steps/internal/pattern"
	"nekoq/pipelines/steps/internal/template"
	"nekoq/services/record"
)

// source is the text of a step that users write in one of the languages.
type source struct {
	kind  string
	texts [][]byte // one for each rule of a route, and otherwise one
}

// Fields is the form in which a source is cached and sent to workers.
func (s *source) Fields(c *record.Codec) {
	c.String(&s.kind)
	record.List(c, &s.texts, (*record.Codec).Bytes)
}

// program is a compiled source. It is immutable, so tasks share it. It fills in an empty outcome, and its
// error makes the record bad.
type program func(e *event.Event, o *outcome) error

// outcome is what a program says about one record.
type outcome struct {
	match int      // the first pattern that matches, counted from 1
	data  [][]byte // of the records that take its place
	err   error    // why it is bad
}

// ruleError is an error in one of the patterns of a source.
type ruleError struct {
	error
	index int
}

// compile has no bound on its cost for jq and filter expressions, so it accepts those only in a worker.
func (s *source) compile(inWorker bool) (program, error) {
	switch {
	case !inWorker && s.isUnbounded():
		return nil, errors.New("internal error: this step must be compiled in a worker")
	case s.kind == "jq":
		return compileJQ(string(s.texts[0]))
	case s.kind == "template":
		return compileTemplate(s.texts[0])
	case s.kind == "constant":
		return compileConstant(s.texts[0])
	}
	return compilePatterns(s.texts)
}

func (s *source) isUnbounded() bool {
	return s.kind == "jq" || (s.kind == "template" && template.HasFilters(s.texts[0]))
}

func compilePatterns(texts [][]byte) (_ program, err error) {
	patterns := make([]*pattern.Pattern, len(texts))
	for i, text := range texts {
		if patterns[i], err = pattern.Compile(text); err != nil {
			return nil, ruleError{err, i}
		}
	}
	return func(e *event.Event, o *outcome) error {
		o.match = 1 + slices.IndexFunc(patterns, func(p *pattern.Pattern) bool { return p.Match(e) })
		return e.Err()
	}, nil
}

func compileConstant(text []byte) (program, error) {
	v, err := rawjson.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("the constant is not valid JSON: %w", err)
	}
	data := slices.Clip(v.AppendCompact(nil))
	return func(_ *event.Event, o *outcome) error {
		o.data = append(o.data, data)
		return nil
	}, nil
}

func compileTemplate(text []byte) (program, error) {
	t, err := template.Compile(text)
	if err != nil {
		return nil, err
	}
	return func(e *event.Event, o *outcome) error {
		data, err := t.Render(e)
		o.data = append(o.data, data)
		return err
	}, nil
}

// maxCachedBytes limits the sources of cached programs. A program can be a hundred times as large as its
// source, which is why tasks do not keep their own.
const maxCachedBytes = 256 << 10

// programCache holds programs by their encoded sources, and evicts at random.
type programCache struct {
	inWorker bool

	mu       sync.Mutex
	programs map[string]program
	bytes    int
}

func (c *programCache) get(encoded string) (program, error) {
	c.mu.Lock()
	p := c.programs[encoded]
	c.mu.Unlock()
	if p != nil {
		return p, nil
	}

	s, err := record.Decode[source]([]byte(encoded))
	if err != nil {
		return nil, err
	}
	if p, err = s.compile(c.inWorker); err == nil {
		c.put(encoded, p)
	}
	return p, err
}

func (c *programCache) put(encoded string, p program) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.programs[encoded] != nil {
		return
	}

	c.bytes += len(encoded)
	for other := range c.programs {
		if c.bytes <= maxCachedBytes {
			break
		}
		delete(c.programs, other)
		c.bytes -= len(other)
	}
	c.programs[encoded] = p
}
