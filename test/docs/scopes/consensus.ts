import type { Election, Node } from '../../../src/index.ts'

export declare const a: Node
export declare const b: Node
export declare const c: Node
export declare const election: Election
export declare function startScheduler(options: { signal: AbortSignal }): void
