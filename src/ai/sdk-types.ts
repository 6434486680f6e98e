/** The types of the SDK's provider interface. They are derived from `ai`, which is the only package that users need. */

import type { streamText, TextStreamPart, ToolSet, wrapLanguageModel } from 'ai'

export type Model = ReturnType<typeof wrapLanguageModel>
export type ModelParams = Parameters<Model['doGenerate']>[0]
export type Answer = Awaited<ReturnType<Model['doGenerate']>>
export type StreamPart =
  Awaited<ReturnType<Model['doStream']>>['stream'] extends ReadableStream<infer Part> ? Part : never
/** A part of a result's stream. */
export type ResultPart = TextStreamPart<ToolSet>
/** The options of one call. Those of `generateText()` and of an agent are a subset. */
export type Settings = Parameters<typeof streamText>[0]
