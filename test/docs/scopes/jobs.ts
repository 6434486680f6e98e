import type { Agent } from '../../../src/index.ts'

export declare const writer: Agent
export declare const front: Agent
export declare function model(prompt: string): Promise<string>
export declare function streamModel(prompt: string): AsyncIterable<string>
export declare function show(text: string): void
