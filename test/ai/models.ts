import { createAnthropic } from '@ai-sdk/anthropic'
import { createOpenAI } from '@ai-sdk/openai'

export const APIS = ['chat', 'responses', 'messages'] as const
export type Api = (typeof APIS)[number]

/** The real providers' models for the mock server at `baseURL`. */
export function modelsAt(baseURL: string) {
  const openai = createOpenAI({ baseURL, apiKey: 'test' })
  const anthropic = createAnthropic({ baseURL, apiKey: 'test' })
  return { chat: openai.chat('gpt-4o'), responses: openai('gpt-4o'), messages: anthropic('claude-sonnet-4-5') }
}
