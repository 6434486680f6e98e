import type { LanguageModel, ToolSet } from 'ai'

export { isStepCount, tool } from 'ai'
export { durable, stepOf } from '../../../src/ai/index.ts'

export declare const model: LanguageModel
export declare const tools: ToolSet
export declare function save(id: string, text: string, tokens: number | undefined): Promise<void>
export declare function pay(cents: number, idempotencyKey: string): Promise<string>
