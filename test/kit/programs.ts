/** Declares the outside programs that a test or suite runs. */

import type PACKAGES from './programs.json'
import { findProgram } from './search-path.ts'

/** `programs.json` maps each program to the Debian package that `.ci/run` installs for it. It lacks the Pythons. */
export type Program = keyof typeof PACKAGES | 'mcp-python' | 'newest-python' | 'package-python'

/** Matches the full title of a test that is skipped because a program is missing. */
export const MISSING_PROGRAM = /\[not installed: [^\]]+\]/

interface Declaration {
  describe(title: string, body: (this: Mocha.Suite) => void): void
  it(title: string, body: (this: Mocha.Context) => unknown): void
}

const declared = new WeakMap<Mocha.Suite | Mocha.Runnable, readonly Program[]>()

/**
 * Returns a `describe` and an `it` whose tests may run `programs`. If a program is missing, the tests and the suite's
 * hooks are skipped, and the title names the program. Only Node.js, npm and `sh` need no declaration.
 *
 * @example
 * needs('erl', 'epmd').describe('a node among Erlang nodes', () => {})
 * needs('curl').it('answers curl', async () => {})
 */
export function needs(...programs: Program[]): Declaration {
  const missing = programs.filter((program) => findProgram(program) === undefined)
  if (missing.length > 0) {
    const note = `[not installed: ${missing.join(', ')}]`
    return {
      describe: (title, body) => void describe.skip(`${title} ${note}`, body),
      it: (title, body) => void it.skip(`${title} ${note}`, body)
    }
  }
  return {
    describe: (title, body) => void declared.set(describe(title, body), programs),
    it: (title, body) => void declared.set(it(title, body), programs)
  }
}

/** The interpreter for a test that needs `package-python`. It has httpx, Pydantic and the package's tools. */
export function packagePython(): string {
  return findProgram('package-python')!
}

/** The programs that a test or hook may run: its own and those of the enclosing suites. */
export function programsOf(scope: Mocha.Suite | Mocha.Runnable | undefined): Program[] {
  return scope === undefined ? [] : [...(declared.get(scope) ?? []), ...programsOf(scope.parent)]
}
