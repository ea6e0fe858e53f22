//! Copies records to the clipboard as JSON Lines.
//!
//! A table's rows are cut short, so the records are read again. Either all of them are copied whole, or none is.

use std::sync::Arc;

use klar_decode::{InputHeaders, RecordDecoder, RecordInput};
use klar_files::{DecodedPayload, FileRecord, RecordWriter};
use klar_model::{
    BrowseRow, BrowseState, EventSeverity, FileFormat, RecordAddress, RecordPart, RecordSelection,
    SearchAction, SearchRequest, SearchSlot, TopicFormats, WholePart,
};
use klar_query::format;

use super::row_actions::RowRequests;
use crate::context::ViewContext;
use crate::context::state::notices::CornerNotice;

/// Starts reading the records to copy; `None` cancels that.
pub fn request(view: &mut ViewContext<'_>, records: Option<Arc<[RecordAddress]>>) {
    let command = match records.clone().map(RecordSelection::Listed) {
        Some(listed) => SearchRequest::for_selection(SearchSlot::Copied, listed).into_command(),
        None => SearchAction::Stop.command(SearchSlot::Copied),
    };
    let is_sent = view.send(command).is_some();
    view.state.features.get_mut::<RowRequests>().copied = records.filter(|_| is_sent);
}

/// Copies the requested records once they have arrived. Call in every frame.
pub fn finish_when_read(view: &mut ViewContext<'_>) {
    let Some(records) = view.state.features.get::<RowRequests>().copied.clone() else {
        return;
    };
    let count = records.len();
    let topic = records
        .first()
        .map(|record| record.topic.clone())
        .unwrap_or_default();
    let search = view
        .snapshot
        .side_search(SearchSlot::Copied, &RecordSelection::Listed(records));
    let Some(search) = search.filter(|search| search.state != BrowseState::Running) else {
        return;
    };

    if let BrowseState::Failed(failure) = &search.state {
        view.notices.show_failure(view.wall, failure);
    } else if let Some(lines) =
        json_lines(&topic, &search.rows).filter(|_| search.rows.len() == count)
    {
        view.copy(
            lines,
            &format!("Copied {}", format::pluralize(count as u64, "record")),
        );
    } else {
        let why = search
            .left_out
            .as_deref()
            .unwrap_or("Not all records could be read.");
        view.notices.show(CornerNotice {
            severity: EventSeverity::Bad,
            title: "Nothing was copied".to_owned(),
            text: format!("{why} Select fewer records, or export them."),
            since: view.wall,
        });
    }
    request(view, None);
}

/// `None` if a row lacks its whole record.
fn json_lines(topic: &str, rows: &[Arc<BrowseRow>]) -> Option<String> {
    let mut writer = RecordWriter::decoded(FileFormat::JsonLines, ',');
    let mut decoder = RecordDecoder::new("", TopicFormats::default());
    let readable = |part: &WholePart| match part.json.as_deref().map(serde_json::from_str::<String>)
    {
        // A decoded string, such as a UUID, must not be quoted twice.
        Some(Ok(text)) => text.into_bytes(),
        _ => part.text().map_or(&*part.bytes, str::as_bytes).to_vec(),
    };
    let mut lines = Vec::new();

    for row in rows {
        let whole = row.whole.as_ref()?;
        let record = FileRecord {
            key: whole.key.as_ref().map(readable),
            value: whole.value.as_ref().map(readable),
            headers: whole.headers.clone(),
            partition: Some(row.partition),
            timestamp_ms: Some(row.timestamp_ms),
            ..FileRecord::default()
        };

        // Schemas have been applied already. This decoder only tells JSON from text and bytes.
        let input = RecordInput {
            partition: row.partition,
            offset: row.offset,
            timestamp_ms: row.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: InputHeaders::Listed(&[]),
        };
        let parts = [RecordPart::Key, RecordPart::Value].map(|part| {
            DecodedPayload::new(&mut decoder, &input, part, FileFormat::JsonLines)
                .unwrap_or(DecodedPayload::Bytes)
        });
        writer.write_decoded(&record, row.offset, &parts, &mut lines);
    }

    writer.finish(&mut lines);

    // The topic comes last, because an import takes lines that begin with it for another tool's dump.
    let topic = serde_json::Value::from(topic);
    let add_topic = |line: &str| Some(format!("{},\"topic\":{topic}}}\n", line.strip_suffix('}')?));
    str::from_utf8(&lines)
        .ok()?
        .lines()
        .map(add_topic)
        .collect()
}
