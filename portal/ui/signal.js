// @ts-check
// State that lives outside the components, and that several of them show.
import {useLayoutEffect, useState} from '../lib/preact.js';

/** A Signal tells its listeners that something has changed. */
export class Signal {
	/** @type {Set<() => void>} */
	#listeners = new Set();

	/**
	 * listen calls the listener at each change, until the function that it returns is called.
	 * @param {() => void} listener
	 */
	listen(listener) {
		this.#listeners.add(listener);
		return () => { this.#listeners.delete(listener); };
	}

	notify() {
		for (const listener of [...this.#listeners]) listener();
	}
}

/**
 * useSignal draws a component again at each change.
 * @param {Signal} signal
 */
export function useSignal(signal) {
	const [, redraw] = useState(0);
	useLayoutEffect(() => signal.listen(() => redraw((n) => n + 1)), [signal]);
}
