/** Runs the checks at the same time, because none of them keeps every core busy. Prints each one's output whole. */

import { exec } from 'node:child_process'

const CHECKS = ['lint', 'types', 'layers', 'dead-code']
/** The compiler is a Go program, which by default spends a fifth of its time on garbage collection. */
const env = { GOGC: '400', ...process.env }

for (const name of CHECKS) {
  exec(`npm run --silent ${name} 2>&1`, { env, maxBuffer: Infinity }, (error, output) => {
    console.log(`${name}: ${error === null ? 'passed' : 'FAILED'}\n${output.trim()}`.trim())
    if (error !== null) process.exitCode = 1
  })
}
