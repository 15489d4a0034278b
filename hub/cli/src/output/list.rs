//! The output flags of lists of named things, which add kubectl's `-o name` and `--no-headers`.

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use super::table::{DisplayOptions, Table};
use super::{Format, Output};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ListFormat {
    /// Human-readable, truncated to the terminal width
    Table,
    /// Like table, with extra columns and no truncation
    Wide,
    /// JSON; see the schemas in docs/schemas/cli
    Json,
    /// YAML with the same fields as JSON
    Yaml,
    /// One name per line
    Name,
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub struct ListOutput {
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "table", value_name = "FORMAT")]
    format: ListFormat,
    /// Omit the table's heading
    #[arg(long)]
    no_headers: bool,
}

impl ListOutput {
    #[must_use]
    pub fn output(self) -> Output {
        let format = match self.format {
            ListFormat::Table => Format::Table,
            ListFormat::Wide | ListFormat::Name => Format::Wide,
            ListFormat::Json => Format::Json,
            ListFormat::Yaml => Format::Yaml,
        };
        Output { format }
    }

    #[must_use]
    pub fn is_names(self) -> bool {
        self.format == ListFormat::Name
    }

    /// The first column of `table` must hold the names.
    #[must_use]
    pub fn text(self, table: &Table, display: DisplayOptions) -> String {
        match self.format {
            ListFormat::Name => table.first_column(),
            _ if self.no_headers => table.rows_text(display),
            _ => table.text(display),
        }
    }

    pub fn show<T: Serialize>(self, document: &T, table: impl FnOnce(DisplayOptions) -> Table) -> Result<()> {
        self.output().show(document, |display| self.text(&table(display), display))
    }
}
