//! Replaces the punctuation of East Asian keyboards, word processors and typeset pages with its
//! plain form, which is ASCII where that exists.
//!
//! People paste exercises in textbook notation from slides and PDF files, or type them with a
//! Chinese keyboard. `Ｐ₁：ｗ（ｘ，１）` becomes `P1:w(x,1)` here, so that the parser in
//! [`super::textbook`] needs to know only one spelling of each mark.

/// The text with plain marks. Each character is replaced by exactly one character, so an error that
/// is found in the plain text has the same column in the user's text.
///
/// Three marks stay, because their meaning depends on their place. A Chinese keyboard gives `——`
/// for `_`, `……` for `^` and `、` for `/`, but people also use them as a dash, an ellipsis and a
/// comma.
pub(super) fn normalized(text: &str) -> String {
    let mut plain_text = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    let mut previous = ' ';
    while let Some(letter) = letters.next() {
        // A single `—` is a dash or a minus sign. In `——` both stay, because the pair may stand for
        // an underscore. That needs the neighbours, so this mark is not handled in `plain`.
        let is_single_dash = letter == '—' && previous != '—' && letters.peek() != Some(&'—');
        plain_text.push(if is_single_dash { '-' } else { plain(letter) });
        previous = letter;
    }
    plain_text
}

fn plain(letter: char) -> char {
    let distance_from = |first: char| u32::from(letter) - u32::from(first);
    // Every call below stays within ASCII, so the fallback is never used.
    let nth_after = |first: char, n: u32| char::from_u32(u32::from(first) + n).unwrap_or(letter);
    match letter {
        // The full-width forms are in the same order as ASCII.
        '！'..='～' => nth_after('!', distance_from('！')),
        '₀'..='₉' => nth_after('0', distance_from('₀')),
        // Formulas that are copied from a PDF have mathematical letters and digits. Unicode has one
        // alphabet of 26 capitals and 26 small letters for each typeface, then sets of 10 digits.
        '\u{1d400}'..='\u{1d6a3}' => match distance_from('\u{1d400}') % 52 {
            capital @ 0..26 => nth_after('A', capital),
            small => nth_after('a', small - 26),
        },
        '\u{1d7ce}'..='\u{1d7ff}' => nth_after('0', distance_from('\u{1d7ce}') % 10),
        // Books write the key as a subscript, as in `Rₓ(5)`.
        'ₓ' => 'x',
        '。' | '｡' => '.',
        // The half-width form of a mark that stays becomes its usual form.
        '､' => '、',
        '【' | '〔' | '〖' => '[',
        '】' | '〕' | '〗' => ']',
        // A Chinese keyboard gives these for the braces of LaTeX, as in `W_{1}`.
        '「' | '『' => '{',
        '」' | '』' => '}',
        '《' | '〈' => '<',
        '》' | '〉' | '►' | '▶' => '>',
        '−' | '–' | '‐' | '‑' | '―' | '─' | '━' => '-',
        '│' | '├' | '┤' | '丨' => '|',
        '⟶' | '⇒' | '⟹' | '➔' | '➜' | '↦' => '→',
        '∶' | '︰' => ':',
        '〜' => '~',
        // A Chinese keyboard gives these for the `$` of LaTeX and the backtick of Markdown.
        '￥' | '¥' => '$',
        '·' => '`',
        '“' | '”' => '"',
        '‘' | '’' => '\'',
        // The sign for "perpendicular" looks like `⊥`, which books write for nil.
        '⟂' => '⊥',
        // The byte-order mark and the zero-width space are invisible, but Unicode does not count
        // them as white space. They become a space, since removing them would shift the columns.
        '\u{feff}' | '\u{200b}' => ' ',
        _ => letter,
    }
}
