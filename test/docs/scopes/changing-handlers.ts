import type { Agent, Receiver } from '../../../src/index.ts'

export declare const writer: Agent
export declare const data: { topic: string; version: number }
export declare const write: Receiver
export declare const writeV2: Receiver
export declare function model(prompt: string): Promise<string>
