package client

import (
	"errors"
	"fmt"
	"runtime/debug"
)

var errHandlerExited = errors.New("the handler called runtime.Goexit")

// runHandler calls an application's handler, and then finish with its result. A panic and runtime.Goexit count as
// errors. After Goexit, runHandler does not return.
func (c *Client) runHandler(handler func() error, finish func(error)) {
	err := errHandlerExited
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("the handler panicked: %v", value)
			c.cfg.faultLogger().Error("a handler panicked", "panic", value, "stack", string(debug.Stack()))
		}
		finish(err)
	}()

	if err = handler(); err != nil {
		_ = err.Error() // a nil pointer in an error must panic here, and not in finish
	}
}
