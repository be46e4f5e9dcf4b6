package holdfast

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
)

const (
	// The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
	nestingSeparator = "~~"
	maxNestedOwner   = 1024
)

// holdContext marks the contexts that derive from it as the work of a hold.
type holdContext struct {
	context.Context
	hold *hold
}

// holdKey finds the innermost hold in a context.
type holdKey struct{}

func (c *holdContext) Value(key any) any {
	if key == (holdKey{}) {
		return c.hold
	}
	return c.Context.Value(key)
}

const holdContextName = "holdfast.Lock"

func (*holdContext) String() string { return holdContextName }

// nesting is the relation of a claim to the holds in its context.
type nesting struct {
	ctx       context.Context // of the request
	enclosing *hold           // of any client; can be nil
	awaited   *hold           // an enclosing hold that must end before the grant; can be nil
}

// attachment says whether a context ends with its innermost hold.
type attachment int

const (
	unknown attachment = iota
	attached
	detached
)

// attachment reads the name of the context, which lists its derivation. Nothing else shows a context.WithoutCancel below
// a timeout. A context type of another package hides the derivation.
func (n *nesting) attachment() attachment {
	var name string
	if named, ok := n.ctx.(fmt.Stringer); ok {
		name = named.String()
	}
	switch {
	case n.ctx.Done() == nil || strings.Contains(name, ".WithoutCancel"):
		return detached
	case strings.HasPrefix(name, holdContextName):
		return attached
	}
	return unknown
}

// nestIn makes the owner a part of the work of the holds in ctx. It returns ErrDeadlock if the request certainly waits
// for one of them.
func (c *claim) nestIn(ctx context.Context, client *Client) error {
	if c.ctx = ctx; !c.isIndependent {
		c.enclosing, _ = ctx.Value(holdKey{}).(*hold)
	}
	var innermost *hold
	for outer := c.enclosing; outer != nil && !c.isCampaign; outer = outer.claim.enclosing {
		if outer.client != client || !outer.isOpen() {
			continue
		}
		if c.mayWait() && c.excludes(outer.claim) {
			if c.awaited = outer; c.isAttachedTo(outer) && !c.isStandalone {
				return ErrDeadlock
			}
			return nil // with a nested owner, the server would report a deadlock
		}
		if innermost == nil {
			innermost = outer
		}
	}
	if innermost != nil {
		if owner := innermost.claim.owner + nestingSeparator + rand.Text(); len(owner) <= maxNestedOwner {
			c.owner = owner
		}
	}
	return nil
}

func (c *claim) excludes(other *claim) bool {
	isClaimed := func(key string) bool { return slices.Contains(c.keys, key) }
	return !(c.isShared() && other.isShared()) && slices.ContainsFunc(other.keys, isClaimed)
}

func (c *claim) isAttachedTo(outer *hold) bool {
	return c.attachment() == attached && (c.enclosing == outer || c.enclosing.claim.isAttachedTo(outer))
}

// seemsDeadlocked reports whether the claim still waits for an enclosing hold. A context that cannot end belongs to
// work that is meant to outlive that hold.
func (c *claim) seemsDeadlocked() bool {
	return c.awaited != nil && c.awaited.isOpen() && c.ctx.Done() != nil && !c.isStandalone
}

// followEnclosing ends the context of h when the enclosing lock is lost. h itself stays held until its release.
func (h *hold) followEnclosing() {
	outer := h.claim.enclosing.ctx
	stop := context.AfterFunc(outer, func() {
		if context.Cause(outer) == ErrLost && h.claim.attachment() != detached {
			h.cancel(ErrLost)
		}
	})
	context.AfterFunc(h.ctx, func() { stop() })
}
