import type { Agent, Pipeline } from '../../../src/index.ts'

export declare const item: object
export declare const indexer: Agent
export declare const pipeline: Pipeline
