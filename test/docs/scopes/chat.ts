import type { LanguageModel, UIMessage } from 'ai'
import type { ChatHistory } from '../../../src/ai/index.ts'
import type { Agent } from '../../../src/index.ts'

export { convertToModelMessages } from 'ai'
export { chatRoute, chatTurn, durable } from '../../../src/ai/index.ts'

export declare const model: LanguageModel
export declare const history: ChatHistory
export declare const web: Agent
export declare function signedInUser(request: Request): Promise<string | undefined>
export declare function addToSearch(chatId: string, message: UIMessage): Promise<void>
