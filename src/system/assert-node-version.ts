/** Entry points import this first, so that it throws before another module uses a missing API. */

import { versionProblem } from './node-version.ts'

const problem = versionProblem()
if (problem !== undefined) throw Object.assign(new Error(problem), { code: 'ERR_UNSUPPORTED' })
