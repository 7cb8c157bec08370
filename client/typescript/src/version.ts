/** The version of this package. The build fills it in. */
export const version: string = "0.7.0";
