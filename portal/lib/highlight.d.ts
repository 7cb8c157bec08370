// Types of what the manual uses from lib/highlight.js, for portal/lint.
export const hljs: {
	registerLanguage(name: string, language: unknown): void,
	getLanguage(name: string): unknown,
	highlightElement(code: HTMLElement): void,
};

export const languages: Record<string, unknown>;
