import type { Agent } from '../../../src/index.ts'

export declare const reader: Agent
export declare const press: Agent
