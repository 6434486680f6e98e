import type { RequestHandler } from '../../../src/index.ts'

export declare const latest: RequestHandler
