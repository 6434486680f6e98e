/**
 * Entry points import this first, so that it throws before another module uses a missing API. Named imports are
 * resolved even earlier, so built-ins that Node.js 18 lacks are reached through default imports: `zlib.crc32`.
 */

import { versionProblem } from './node-version.ts'

const problem = versionProblem()
if (problem !== undefined) throw Object.assign(new Error(problem), { code: 'ERR_UNSUPPORTED' })
