// @ts-check
// The values of a job that the server shows as (hidden).
import {t} from '../ui/text.js';
import {Secret} from '../ui/values.js';

/** @typedef {Record<string, string>} Pairs */
/** @typedef {{target?: {http?: {headers?: Pairs, secret?: string}, message?: {headers?: Pairs}, command?: {env?: Pairs}}}} Spec */

const mask = '(hidden)';

/** @param {Spec} spec */
export const hasHidden = (spec) => JSON.stringify(spec).includes(mask);

/** @param {Spec} spec */
const namedValuesOf = ({target}) => target?.http?.headers ?? target?.message?.headers ?? target?.command?.env ?? {};

/**
 * checkMasks throws if a header or variable has a mask that stands for nothing, as after it was renamed. The server
 * would store the mask as its value. The same goes for a signing secret that was typed next to its mask.
 * @param {Spec} spec
 * @param {Spec} stored
 */
export function checkMasks(spec, stored) {
	const secret = String(spec.target?.http?.secret);
	if (secret !== mask && secret.includes(mask)) throw new Error(`${t`Signing secret: replace all of (hidden) with the new secret.`}`);

	for (const [name, value] of Object.entries(namedValuesOf(spec))) {
		if (String(value).includes(mask) && value !== namedValuesOf(stored)[name]) {
			throw new Error(`${t`${name}: (hidden) keeps a value only under its old name, and only as a whole. Enter the value again.`}`);
		}
	}
}

/**
 * sidesOf returns two definitions for a comparison. If they look the same, their hidden values may still differ.
 * @param {Spec} before
 * @param {Spec} after
 */
export function sidesOf(before, after) {
	const [from, to] = [before, after].map((spec) => JSON.stringify(spec, null, 2));
	return from === to && hasHidden(after) ? {from: new Secret(), to: new Secret()} : {from, to};
}
