import type { Node } from '../../../src/index.ts'

export declare const a: Node
export declare const b: Node
export declare const c: Node
