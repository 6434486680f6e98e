/** Markdown tables, and the generated regions of a page. */

/** Measurements get three significant digits, since further digits are noise. */
export function rounded(value: number): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 3 })
}

export function markdown(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

/** Replaces the content of each named region and keeps the text between them. Throws if a marker is missing. */
export function withRegions(page: string, regions: Readonly<Record<string, string>>): string {
  return Object.entries(regions).reduce((text, [name, content]) => {
    const marker = `<!-- table ${name} -->`
    const region = new RegExp(`${marker}.*?<!-- end -->`, 's')
    if (!region.test(text)) throw new Error(`The page lacks the marker "${marker}" or its "<!-- end -->".`)
    return text.replace(region, () => `${marker}\n\n${content}\n\n<!-- end -->`)
  }, page)
}
