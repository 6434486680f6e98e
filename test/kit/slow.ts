/** Matches the full title of a test that is marked as slow. See docs/development.md. */
export const SLOW = /\[slow\]/
