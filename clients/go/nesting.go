package holdfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"reflect"
	"slices"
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

var withoutCancelType = reflect.TypeOf(context.WithoutCancel(context.Background()))

// attachment follows the parents of the context, because nothing else shows a context.WithoutCancel below a timeout. It
// reads only their types, and no value of the program. A context type of another package hides the derivation.
func (n *nesting) attachment() attachment {
	if n.ctx.Done() == nil {
		return detached
	}
	for ctx := n.ctx; ctx != nil; ctx = parentOf(ctx) {
		if _, ok := ctx.(*holdContext); ok {
			return attached
		} else if reflect.TypeOf(ctx) == withoutCancelType {
			return detached
		}
	}
	return unknown
}

// parentOf returns nil unless ctx belongs to the standard library, and embeds its parent.
func parentOf(ctx context.Context) (parent context.Context) {
	if v := reflect.Indirect(reflect.ValueOf(ctx)); v.Kind() == reflect.Struct && v.Type().PkgPath() == "context" {
		if field := v.FieldByName("Context"); field.IsValid() && field.CanInterface() {
			parent, _ = field.Interface().(context.Context)
		}
	}
	return parent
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
			if c.awaited = outer; c.isAttachedTo(outer) {
				return ErrDeadlock
			}
			return nil // with a nested owner, the server would report a deadlock
		}
		innermost = cmp.Or(innermost, outer)
	}
	if innermost != nil {
		if owner := innermost.claim.owner + nestingSeparator + rand.Text() + c.label; len(owner) <= maxNestedOwner {
			c.owner = owner
		}
	}
	return nil
}

// isInsideHold reports whether the request is a part of the work of an open hold of client.
func (c *claim) isInsideHold(client *Client) bool {
	outer := c.enclosing
	for outer != nil && (outer.client != client || !outer.isOpen()) {
		outer = outer.claim.enclosing
	}
	return outer != nil && !c.isCampaign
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
	return c.awaited != nil && c.awaited.isOpen() && c.ctx.Done() != nil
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
