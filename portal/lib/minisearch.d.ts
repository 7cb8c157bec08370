// Types of what the manual uses from lib/minisearch.js, for portal/lint.
export class MiniSearch {
	constructor(options: {fields: string[], tokenize(text: string): string[], processTerm(term: string): string});
	addAll(documents: {id: number}[]): void;
	search(query: string, options: {
		tokenize(query: string): string[],
		boost: Record<string, number>,
		boostTerm(term: string): number,
		prefix(term: string): boolean,
		fuzzy(term: string): number | false,
	}): {id: number, score: number, terms: string[], queryTerms: string[]}[];
}

export function stemmer(word: string): string;
