package demo

import (
	"context"
	"math/rand/v2"
	"time"

	"nekoq/internal/sleep"
)

const (
	// openingRush is the number of visitors who come in quick succession, so that the portal has data from the start.
	openingRush = 24
	// visitSlot is the shortest time between visitors, which limits them to 600 a minute.
	visitSlot = 100 * time.Millisecond
	// maxVisitors limits concurrent visits while the shop is slow.
	maxVisitors = 32
)

var customers = []string{"ada", "bo", "chen", "dara", "emil", "fatima", "goro"}

// startVisitors sends visitors to the storefront at random times, at the rate that the settings give.
func startVisitors(_ context.Context, s *service) error {
	if err := s.watchConfig(); err != nil {
		return err
	}

	inside := make(chan struct{}, maxVisitors)
	s.tasks.Go(func() {
		for n := 0; sleep.For(s.ctx, visitSlot); {
			if n >= openingRush && rand.IntN(int(time.Minute/visitSlot)) >= s.settings.Load().VisitsPerMinute {
				continue
			}

			o := orderOfVisitor(n)
			n++
			inside <- struct{}{}
			s.tasks.Go(func() {
				visit(s.ctx, s, o)
				<-inside
			})
		}
	})
	return nil
}

// orderOfVisitor returns what the nth visitor buys, or nil. A few mistype their address, which causes dead letters.
func orderOfVisitor(n int) *order {
	if n%4 == 3 {
		return nil
	}

	domain := "@example.com"
	if n%200 == 0 || (n < openingRush && n%8 == 0) {
		domain = ".example.com"
	}
	return &order{Customer: customers[n%len(customers)] + domain, Product: products[n%len(products)], Quantity: 1 + rand.IntN(maxQuantity)}
}

// visit looks at the products, and places the order if there is one. Errors appear in its traces.
func visit(ctx context.Context, s *service, o *order) {
	if err := s.call(ctx, "storefront", "GET /products", nil); err == nil && o != nil {
		_ = s.call(ctx, "storefront", "POST /checkout", o)
	}
}
