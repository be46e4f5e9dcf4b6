// For what each request adds and removes. A `Set` replaces its table every few deletions, and once a table has reached
// the old generation, the discarded ones keep their items alive until a full garbage collection.

/** The place of an item in a list. After its removal it refers to nothing. */
export interface Entry<T> {
    item: T | undefined;
    previous: Entry<T> | undefined;
    next: Entry<T> | undefined;
}

/** A doubly linked list, oldest first. */
export class List<T extends object> {
    size = 0;
    #head: Entry<T> | undefined;
    #tail: Entry<T> | undefined;

    get first(): T | undefined {
        return this.#head?.item;
    }

    add(item: T): Entry<T> {
        const entry: Entry<T> = { item, previous: this.#tail, next: undefined };
        if (this.#tail) this.#tail.next = entry;
        else this.#head = entry;
        this.size++;
        return (this.#tail = entry);
    }

    /** Does nothing if the entry was removed before. */
    remove(entry: Entry<T>): void {
        const { item, previous, next } = entry;
        if (!item) return;
        if (previous) previous.next = next;
        else this.#head = next;
        if (next) next.previous = previous;
        else this.#tail = previous;
        this.size--;
        entry.item = entry.previous = entry.next = undefined;
    }

    /** A copy, so the list may change while the caller iterates. */
    toArray(): T[] {
        const items = [];
        for (let entry = this.#head; entry; entry = entry.next) items.push(entry.item!);
        return items;
    }
}
