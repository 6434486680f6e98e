/** Type-checks TypeScript and JavaScript blocks against the source of the package. */

import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { sourceProject } from '../kit/project.ts'
import { typeErrors } from '../kit/type-errors.ts'
import { aligned, type Block, fileNameOf, isProgram, pageName, SCOPES } from './blocks.ts'

const compilerOptions = {
  strict: true,
  checkJs: true,
  jsx: 'preserve',
  allowImportingTsExtensions: true,
  module: 'nodenext',
  target: 'es2024',
  lib: ['es2024', 'esnext.disposable', 'esnext.iterator'],
  types: ['node'],
  skipLibCheck: true,
  noEmit: true
}

const UNKNOWN_NAME = /: TS(2304|2552|18004):/
const EXPORTED = /^export (?:declare \w+ (\w+)|(?:type )?\{([^}]*)\})/gm
const DECLARED =
  /^import ([^'"]*) from|^(?:export )?(?:async |await )?(?:const|let|using|function\*?|class|interface|type) (\w+|[{[][^=]*)/gm

/** Checks all blocks in one run of the compiler. An error in a block starts with `page:line:`. */
export async function scriptErrors(blocks: readonly Block[]): Promise<string[]> {
  await using project = await sourceProject()
  const files = new Map<string, Block>()
  for (const block of blocks) {
    const unnamed = `line-${block.line}.${block.language}`
    let file = join(project.path, pageName(block.page), fileNameOf(block) ?? unnamed)
    // If a page shows several versions of a file, its other blocks import the first.
    if (files.has(file)) file = join(dirname(file), unnamed)
    files.set(file, block)
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, sourceOf(block))
  }
  const errors: string[] = []
  for (const error of await typeErrors([...files.keys(), ...globSync(join(SCOPES, '*.ts'))], { compilerOptions })) {
    const file = error.split(/:\d+: /)[0]!
    const block = files.get(file)
    if (block === undefined) errors.push(error)
    else if (!isPlainParameter(block, error)) errors.push(error.replace(file, block.page) + hintFor(block, error))
  }
  return errors
}

function hintFor(block: Block, error: string): string {
  if (isProgram(block) || !UNKNOWN_NAME.test(error)) return ''
  return ` Declare it in test/docs/scopes/${pageName(block.page)}.ts.`
}

function sourceOf(block: Block): string {
  const { page, text } = block
  if (isProgram(block)) return aligned(block, '', text)
  // A module must import what it uses of the package, so it does not get the common scope.
  if (/^(import|export) /m.test(text)) return aligned(block, importsFor(block, [pageName(page)]), text)
  // A fragment may come from the body of a handler, where it can await, yield and return.
  return aligned(block, `${importsFor(block, [pageName(page), 'common'])} async function* fragment() {`, `${text}}`)
}

/** Imports each name that the block mentions and does not declare, from the first scope that has it. */
function importsFor({ text, language }: Block, scopes: string[]): string {
  const free = new Set(text.match(/\w+/g))
  for (const name of namesIn(text, DECLARED)) free.delete(name)
  return scopes
    .map((scope) => join(SCOPES, `${scope}.ts`))
    .filter(existsSync)
    .map((file) => {
      const source = readFileSync(file, 'utf8')
      const visible = language === 'js' ? source.replace(/^export type /gm, '') : source
      const names = namesIn(visible, EXPORTED).filter((name) => free.delete(name))
      return `import { ${names.join(', ')} } from ${JSON.stringify(file)};`
    })
    .join(' ')
}

function namesIn(source: string, statement: RegExp): string[] {
  return Array.from(source.matchAll(statement)).flatMap(([, first, second]) => (first ?? second)!.match(/\w+/g) ?? [])
}

/**
 * Whether the error is about an untyped JavaScript parameter that is only passed on, such as a prompt. Its `any` cannot
 * hide a wrong method or option, so JSDoc would only clutter the page.
 */
function isPlainParameter({ language, text }: Block, error: string): boolean {
  const name = /: TS7006: Parameter '(\w+)'/.exec(error)?.[1]
  if (language !== 'js' || name === undefined || name === 'ctx' || name === 'node') return false
  return !new RegExp(`\\b${name}(\\s*\\??\\.\\w|[[(])|= ${name}\\b`).test(text)
}
