package amqp

import (
	"sync"
	"time"
)

// trafficInterval is the time over which a rate is averaged, as in RabbitMQ.
const trafficInterval = 5 * time.Second

// Traffic describes one direction of a connection.
type Traffic struct {
	Bytes uint64
	Rate  float64 // bytes per second in the last complete interval
}

// trafficMeter counts bytes. It needs no timer, because each use first closes the intervals that have passed.
type trafficMeter struct {
	mu       sync.Mutex
	start    time.Time // of the current interval
	total    uint64
	current  uint64
	previous uint64
}

func (m *trafficMeter) add(bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.advanceLocked()
	m.total += uint64(bytes)
	m.current += uint64(bytes)
}

func (m *trafficMeter) read() Traffic {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.advanceLocked()
	return Traffic{Bytes: m.total, Rate: float64(m.previous) / trafficInterval.Seconds()}
}

func (m *trafficMeter) advanceLocked() {
	switch elapsed := time.Since(m.start); {
	case elapsed >= 2*trafficInterval:
		m.previous = 0
		m.current = 0
		m.start = time.Now()
	case elapsed >= trafficInterval:
		m.previous = m.current
		m.current = 0
		m.start = m.start.Add(trafficInterval)
	}
}
