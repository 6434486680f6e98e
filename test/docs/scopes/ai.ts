import type { LanguageModel } from 'ai'

export { isStepCount, tool } from 'ai'
export { durable, stepOf } from '../../../src/ai/index.ts'

export declare const model: LanguageModel
export declare function pay(cents: number, idempotencyKey: string): Promise<string>
