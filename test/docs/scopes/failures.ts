import type { Agent, Receiver } from '../../../src/index.ts'

export { OpenAI } from 'openai'

export declare const writer: Agent
export declare const front: Agent
export declare const report: Receiver
export declare function model(prompt: string): Promise<string>
