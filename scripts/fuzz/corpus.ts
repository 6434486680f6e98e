import { existsSync, readFileSync, writeFileSync } from 'node:fs'

const FOLDER = new URL('./corpus/', import.meta.url)

/** The fuzzer's corpus: the shortest inputs that add coverage, one base64 line each. */
export function readCorpus(name: string): Uint8Array[] {
  const file = fileOf(name)
  if (!existsSync(file)) return []
  return readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => Buffer.from(line, 'base64'))
}

export function writeCorpus(name: string, inputs: readonly Uint8Array[]): void {
  writeFileSync(fileOf(name), inputs.map((input) => `${Buffer.from(input).toString('base64')}\n`).join(''))
}

function fileOf(name: string): URL {
  return new URL(`${name.replaceAll(/[^\w.-]+/g, '-')}.txt`, FOLDER)
}
