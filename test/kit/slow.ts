/** Matches the full title of a test in the slow tier. See docs/development.md. */
export const SLOW = /\[slow\]/
