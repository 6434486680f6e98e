/** Exports of the Erlang distribution protocol. */

export { atom, type Marked, tuple } from './marks.ts'
